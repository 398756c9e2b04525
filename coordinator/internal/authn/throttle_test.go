package authn

import (
	"net"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// TestWrongPasswordsThrottleTheirAddress checks that an address is throttled after ten wrong passwords in a minute, and that
// other addresses are not.
func TestWrongPasswordsThrottleTheirAddress(t *testing.T) {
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
				t.Fatalf("the login delay within the free failures is %v, want 0s", d)
			}
			a.noteFailure(from("192.0.2.1:2"))
		}
		for address, want := range map[string]time.Duration{"192.0.2.1:3": maxLoginDelay, "192.0.2.2:1": 0} {
			if d := a.delay(from(address)); d != want {
				t.Errorf("%s waits %v, want %v", address, d, want)
			}
		}
		time.Sleep(time.Minute)
		if d := a.delay(from("192.0.2.1:1")); d != 0 {
			t.Errorf("the login delay a minute after the failures is %v, want 0s", d)
		}
		for i := range 2 * freeFailuresPerMinute {
			a.noteFailure(from([]string{"[2001:db8::1]:1", "[2001:db8::2:1]:1"}[i%2]))
		}
		if a.delay(from("[2001:db8::3]:1")) == 0 || a.delay(nil) != 0 {
			t.Errorf("after failures in an IPv6 /64, its other addresses wait %v and a caller without an address %v, want a delay and 0s",
				a.delay(from("[2001:db8::3]:1")), a.delay(nil))
		}
	})
}
