package testnet

import (
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

func TestOnlyOneSuiteUsesRealTimeAndSockets(t *testing.T) {
	for _, selected := range []tier.Tier{tier.Quick, tier.CI, tier.Race, tier.RealTime} {
		t.Run(string(selected), func(t *testing.T) {
			t.Setenv(tier.Variable, string(selected))
			want, thisYear := selected == tier.RealTime, time.Now().Year()
			Run(t, func(t *testing.T) {
				if got := time.Now().Year() >= thisYear; got != want { // Virtual time starts in 2000.
					t.Errorf("the test runs in real time: %t, want %t", got, want)
				}
				conn, err := Dial(t, Listen(t, "127.0.0.1:0").Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				if _, got := conn.(*net.TCPConn); got != want {
					t.Errorf("the connection is a real socket: %t, want %t", got, want)
				}
			})
		})
	}
}
