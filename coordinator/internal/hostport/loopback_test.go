package hostport

import (
	"net/netip"
	"testing"
)

func TestPeerAddressThatCannotReachLoopbackListenerIsReported(t *testing.T) {
	for _, x := range []struct{ advertised, stored, want string }{
		{"127.0.0.1:7754", "", ""},
		{"localhost:7754", "", ""},
		{"127.0.0.1:7754", "127.0.0.1:7000", ""},
		{"192.0.2.1:7754", "", "192.0.2.1:7754"},
		{"127.0.0.2:7754", "", "127.0.0.2:7754"},
		{"127.0.0.1:7755", "", "127.0.0.1:7755"},
		{"127.0.0.1:7754", "192.0.2.1:7754", "192.0.2.1:7754"},
	} {
		if got := UnreachableAddress(t.Context(), netip.MustParseAddrPort("127.0.0.1:7754"), x.advertised, x.stored); got != x.want {
			t.Errorf("UnreachableAddress with the advertised address %q and the stored address %q = %q, want %q",
				x.advertised, x.stored, got, x.want)
		}
	}
}
