package machine

import "testing"

// TestZooKeeperAddressesDefaultToOffInNewCellAndOnAfterUpgrade checks the setting after each step of a cell's life, and after a restart.
func TestZooKeeperAddressesDefaultToOffInNewCellAndOnAfterUpgrade(t *testing.T) {
	type step struct {
		header Header
		op     Op
		want   Switch
	}
	initial, raise := &Configure{QuotaBytes: MinQuota, Initial: true}, Header{Level: 5, KeepZooKeeperAddresses: true}
	for name, steps := range map[string][]step{
		"new": {
			{Header{Level: 5}, &Hash{}, SwitchOff},
			{Header{Level: 5}, initial, SwitchOff},
			{Header{Level: 5}, &Configure{ZooKeeperAddresses: SwitchOn}, SwitchOn},
		},
		"upgraded": {
			{Header{Level: 4}, initial, SwitchOn},
			{raise, &Hash{}, SwitchOn},
			{Header{Level: 5}, &Configure{KeepRevisions: 7}, SwitchOn},
			{Header{Level: 5}, &Configure{ZooKeeperAddresses: SwitchOff}, SwitchOff},
			{raise, &Hash{}, SwitchOff},
		},
	} {
		r := &replica{m: New(recordedLimits), limit: recordedLimits}
		for i, s := range steps {
			r.m.Begin()
			if err := r.m.Apply(uint64(i+1), 1, Command{Op: s.op}.Append(s.header.Append(nil))); err != nil {
				t.Fatal(err)
			}
			r.m.Commit()
			r.reloadSnapshot(t)
			if r.m.ZooKeeperAddresses() != s.want {
				t.Errorf("%s cell, entry %d: ZooKeeperAddresses = %v, want %v", name, i+1, r.m.ZooKeeperAddresses(), s.want)
			}
		}
	}
}
