package etcd

import (
	"context"

	"github.com/conch-lock/conch/bench/process"
)

// NonResidentBytes implements [system.FileBacked].
func (c *servers) NonResidentBytes(ctx context.Context) (total int64, err error) {
	client, err := newClient(c.endpoints)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	for i, endpoint := range c.endpoints {
		status, err := client.Status(ctx, endpoint)
		if err != nil {
			return 0, err
		}
		resident, err := process.ResidentFileBytes(c.processes[i].PID(), "/member/snap/db")
		if err != nil {
			return 0, err
		}
		total += max(0, status.DbSize-resident)
	}
	return total, nil
}

// KeepRevisions implements [system.Compacter].
func (c *servers) KeepRevisions(ctx context.Context, revisions int64) error {
	client, err := newClient(c.endpoints)
	if err != nil {
		return err
	}
	defer client.Close()
	current, err := client.Get(ctx, "any key")
	if err != nil || current.Header.Revision <= revisions {
		return err
	}
	_, err = client.Compact(ctx, current.Header.Revision-revisions)
	return err
}
