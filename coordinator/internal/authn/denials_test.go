package authn

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestDenialsAreLoggedOncePerMinute checks that the log has one message a minute for each denied identity, with the number of denials.
func TestDenialsAreLoggedOncePerMinute(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &strings.Builder{}
		to := zerolog.New(log)
		r := newDenialCounter(&to)
		for range 3 {
			for range 50 {
				r.Note(false, "me", "10.0.0.5", "read keys exactly x", "me may not read keys exactly x")
				r.Note(false, "me", "10.0.0.5", "read keys exactly y", "me may not read keys exactly y")
			}
			time.Sleep(denialLogInterval)
		}
		for i := range 2 * maxDenialKeys {
			r.Note(true, fmt.Sprint("x", i), "", "", "it is blocked")
		}
		text := log.String()
		if n := strings.Count(text, `"identity":"me"`); n != 3 || strings.Count(text, `"count":100`) != 2 {
			t.Errorf("the log has %d lines about the identity \"me\" and %d with the count 100, want 3 and 2: %.1000s",
				n, strings.Count(text, `"count":100`), text)
		}
		list := r.Report().Refusals
		if !slices.ContainsFunc(list, func(x *api.Refusals) bool { return x.Identity == "me" && x.LastAddress == "10.0.0.5" }) {
			t.Errorf("none of the denial report's %d entries has the identity \"me\" and the address 10.0.0.5, want such an entry",
				len(list))
		}
		if n := strings.Count(text, "\n"); n != maxDenialKeys+2 || len(r.logged) > maxDenialKeys+1 {
			t.Errorf("the log has %d lines, and %d identities are tracked, want %d lines and at most %d identities",
				n, len(r.logged), maxDenialKeys+2, maxDenialKeys+1)
		}
	})
}

func TestClientWithEverNewNamesHidesNoOtherDenial(t *testing.T) {
	log := zerolog.Nop()
	r := newDenialCounter(&log)
	for i := range 2 * maxDenialKeys {
		r.Note(false, "noisy", "", fmt.Sprint("read keys exactly k", i), "denied")
	}
	r.Note(false, "quiet", "", "read keys exactly q", "denied")
	list := r.Report().GetRefusals()
	if len(list) != maxRulesPerIdentity+2 {
		t.Fatalf("the report has %d entries, want %d rules, their overflow and the other client", len(list), maxRulesPerIdentity)
	}
	if last := list[len(list)-1]; last.GetIdentity() != "quiet" || last.GetRule() == "" {
		t.Errorf("the last entry is %v, want the rule of the other client", last)
	}
}
