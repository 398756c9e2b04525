package denials

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
)

func campaign(name string) rbac.Need {
	return rbac.Need{Kind: rbac.Elections, Verb: rbac.Acquire, Names: rbac.Exactly(name)}
}

func never() bool { return false }

func TestDenialIsReportedWhileItRepeats(t *testing.T) {
	record := rbac.Need{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.Exactly("once/backup")}
	key := rbac.Need{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.Exactly("config")}
	const s, m, h = time.Second, time.Minute, time.Hour
	for _, c := range []struct {
		name, identity string
		need           rbac.Need
		denied         []time.Duration
		asked          time.Duration
		want           string // the reported name
	}{
		{"one mistake", "app", campaign("primary"), []time.Duration{0}, 90 * s, ""},
		{"a mistake that is repeated once", "app", campaign("primary"), []time.Duration{0, s, m, m + s}, 90 * s, ""},
		{"less than a minute", "app", campaign("primary"), []time.Duration{0, 30 * s, 59 * s}, 90 * s, ""},
		{"a minute", "app", campaign("primary"), []time.Duration{0, 30 * s, m}, 90 * s, "primary"},
		{"the client has stopped", "app", campaign("primary"), []time.Duration{0, 30 * s, m}, 4 * m, ""},
		{"a restart loop with a long backoff", "app", campaign("primary"), []time.Duration{0, 5 * m, 10 * m}, 16 * m, "primary"},
		{"a daily job", "app", record, []time.Duration{0, 24 * h, 48 * h}, 72 * h, "backup"},
		{"a daily job that was removed", "app", record, []time.Duration{0, 24 * h, 48 * h}, 74 * h, ""},
		{"three mistakes in a week", "app", record, []time.Duration{0, 50 * h, 100 * h}, 100 * h, ""},
		{"an ordinary key", "app", key, []time.Duration{0, 30 * s, m}, m, ""},
		{"no credential", rbac.Anonymous, campaign("primary"), []time.Duration{0, 30 * s, m}, m, ""},
	} {
		var tracker Tracker
		for _, at := range c.denied {
			tracker.Note(c.identity, "10.0.0.1", c.need, at.Milliseconds(), never)
		}
		got := ""
		for _, d := range tracker.Lasting(c.asked.Milliseconds()) {
			got += d.Name
		}
		if got != c.want {
			t.Errorf("%s: the reported name is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDenialEndsAtTheTimeThatItNames(t *testing.T) {
	for _, interval := range []time.Duration{30 * time.Second, 100 * time.Second, time.Hour, 24 * time.Hour} {
		var tracker Tracker
		for i := range int64(3) {
			tracker.Note("app", "", campaign("primary"), i*interval.Milliseconds(), never)
		}
		last := 2 * interval.Milliseconds()
		end := last + tracker.Lasting(last)[0].EndsAfter.Milliseconds()
		if before, after := len(tracker.Lasting(end)), len(tracker.Lasting(end+1)); before != 1 || after != 0 {
			t.Errorf("with attempts every %v, there are %d denials at the end and %d after it, want 1 and 0", interval, before, after)
		}
	}
}

func TestFloodOfDenialsIsBoundedAndHidesNoEarlierOne(t *testing.T) {
	var tracker Tracker
	for now := int64(0); now <= 2*time.Minute.Milliseconds(); now += 20 {
		if now%30_000 == 0 {
			tracker.Note("app", "", campaign("primary"), now, never)
		}
		tracker.Note("app", "", campaign(fmt.Sprint("other", now)), now, never)
		tracker.Note(fmt.Sprint("user", now/20%500), "", campaign("primary"), now+1, never)
	}
	list := tracker.Lasting(2 * time.Minute.Milliseconds())
	if len(list) != MaxReported {
		t.Fatalf("there are %d lasting denials, want %d", len(list), MaxReported)
	}
	if want := (Denial{Identity: "app", Kind: rbac.Elections, Name: "primary", EndsAfter: minReported}); list[0] != want {
		t.Errorf("the first lasting denial is %v, want %v", list[0], want)
	}
	if identities, names := len(tracker.byIdentity), len(tracker.byIdentity["app"]); identities != maxIdentities || names != maxNames {
		t.Errorf("the tracker has %d identities, and %d names for app, want %d and %d", identities, names, maxIdentities, maxNames)
	}
}
