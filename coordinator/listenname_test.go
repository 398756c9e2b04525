package coordinator

import (
	"net"
	"testing"
)

func TestNodeAdvertisesHostOfListenAddress(t *testing.T) {
	for listen, want := range map[string]string{"localhost:0": "localhost", "127.0.0.1:0": "127.0.0.1"} {
		cfg := Config{ListenClient: listen, ListenPeer: "127.0.0.1:0"}
		if err := cfg.openListeners(); err != nil {
			t.Fatal(err)
		}
		_, port, _ := net.SplitHostPort(cfg.ClientListener.Addr().String())
		if cfg.AdvertiseClient != net.JoinHostPort(want, port) {
			t.Errorf("a node that listens on %s, port %s, advertises %s, want the host %s and that port",
				listen, port, cfg.AdvertiseClient, want)
		}
		cfg.ClientListener.Close()
		cfg.PeerListener.Close()
	}
}
