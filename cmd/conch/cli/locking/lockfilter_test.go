package locking

import (
	"testing"

	"github.com/conch-lock/conch/sdk"
)

func TestHostFilterAcceptsShortNameAndSortFlagIgnoresCase(t *testing.T) {
	l := sdk.LockInfo{Holders: []sdk.Holder{{}, {Labels: map[string]string{"host": "DB-1.example.com"}}}}
	for host, want := range map[string]bool{
		"DB-1.example.com": true,
		"db-1.example.com": true,
		"db-1":             true,
		"db":               false,
		"db-1.example.org": false,
	} {
		if isHeldByHost(l, host) != want {
			t.Errorf("isHeldByHost(%q) = %t, want %t", host, !want, want)
		}
	}
	var order lockOrder
	if err := order.Set("Held"); err != nil || order != "held" {
		t.Errorf("--sort Held is parsed as %q, error %v, want held and no error", order, err)
	}
}
