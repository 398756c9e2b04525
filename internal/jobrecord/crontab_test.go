package jobrecord

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// crontabListing returns the listing of a replica of shop/web that was loaded two hours ago, and has one job.
func crontabListing(hash, base, position string, holderToken uint64) *Listing {
	whole := ListedLine{Hash: hash, SinceMillis: friday.Add(-2 * time.Hour).UnixMilli()}
	line := whole
	line.Position = position
	return &Listing{Host: hash, Crontab: &whole, HolderToken: holderToken, Jobs: map[string]ListedLine{base: line}}
}

func TestStandbyCountsOnlyForJobsOfItsCrontab(t *testing.T) {
	listings := []*Listing{crontabListing("aaaa", "dump", "crontab:1", 7), crontabListing("bbbb", "other", "crontab:1", 0)}
	own := &Record{notes: notes{IsInCrontab: true}}
	replicas, c := FindReplicas(WithStandbys(listings, own, "shop/web/dump"), "shop/web/dump", friday)
	hasRole := func(r Replica, role string) bool { return r.Role == role }
	if !slices.EqualFunc(replicas, []string{roleHolder, roleStandby}, hasRole) {
		t.Errorf("the replicas are %+v, want the holder and the standby", replicas)
	}
	if want := (Coverage{Disagrees: true, Position: "crontab:1"}); c != want {
		t.Errorf("the coverage is %+v, want %+v", c, want)
	}
	if _, c := FindReplicas(WithStandbys(listings, &Record{}, "shop/web/foreign"), "shop/web/foreign", friday); !c.IsEmpty {
		t.Errorf("a job that the crontab has not declared has the coverage %+v, want no replica", c)
	}
	if need := UpdateNeed(NeedUnknown, listings[0], listings[1:], "shop/web/dump", friday); need != NeedsTwo {
		t.Errorf("the holder concludes the need %d from a standby with another version, want NeedsTwo", need)
	}
}

func TestPositionComesFromLatestHolder(t *testing.T) {
	listings := []*Listing{
		crontabListing("a", "dump", "standby:1", 0), crontabListing("b", "dump", "latest\x1b:2", 8),
		crontabListing("c", "dump", "crashed:3", 7),
	}
	if _, c := FindReplicas(listings, "shop/web/dump", friday); c.Position != "latest?:2" {
		t.Errorf("the position is %q, want that of the latest holder without its control character", c.Position)
	}
	if got := ShortenPosition(strings.Repeat("/long", 100) + ":12"); len(got) != maxPositionBytes || !strings.HasSuffix(got, "/long:12") {
		t.Errorf("a long position becomes %q, want its last %d bytes", got, maxPositionBytes)
	}
}
