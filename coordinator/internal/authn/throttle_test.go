package authn

import (
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestWrongPasswordsDelayLoginsFromSameAddress checks that an address is throttled after ten wrong passwords in a minute, and that
// other addresses are not.
func TestWrongPasswordsDelayLoginsFromSameAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newLoginThrottle()
		from := func(text string) net.Addr {
			addr, err := net.ResolveTCPAddr("tcp", text)
			if err != nil {
				t.Fatal(err)
			}
			return addr
		}
		for range freeFailuresPerMinute {
			if d := a.delay(from("192.0.2.1:1")); d != 0 {
				t.Fatalf("the login delay after fewer than %d wrong passwords is %v, want 0s", freeFailuresPerMinute, d)
			}
			a.noteFailure(from("192.0.2.1:2"))
		}
		for address, want := range map[string]time.Duration{"192.0.2.1:3": maxLoginDelay, "192.0.2.2:1": 0} {
			if d := a.delay(from(address)); d != want {
				t.Errorf("after wrong passwords from 192.0.2.1, the login delay for %s is %v, want %v", address, d, want)
			}
		}
		time.Sleep(time.Minute)
		if d := a.delay(from("192.0.2.1:1")); d != 0 {
			t.Errorf("the login delay a minute after the failures is %v, want 0s", d)
		}
		for i := range 2 * freeFailuresPerMinute {
			a.noteFailure(from([]string{"[2001:db8::1]:1", "[2001:db8::2:1]:1"}[i%2]))
		}
		if a.delay(from("[2001:db8::3]:1")) == 0 {
			t.Error("after wrong passwords from an IPv6 /64, another address in it has no login delay, want a delay")
		}
		if d := a.delay(nil); d != 0 {
			t.Errorf("the login delay for a caller without an address is %v, want 0s", d)
		}
	})
}
