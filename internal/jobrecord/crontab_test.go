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
	replicas, c := FindReplicas(listings, own, "shop/web/dump", friday)
	hasRole := func(r Replica, role string) bool { return r.Role == role }
	if !slices.EqualFunc(replicas, []string{roleHolder, roleStandby}, hasRole) {
		t.Errorf("the replicas are %+v, want the holder and the standby", replicas)
	}
	if want := (Coverage{Disagrees: true, Position: "crontab:1"}); c != want {
		t.Errorf("the coverage is %+v, want %+v", c, want)
	}
	if _, c := FindReplicas(listings, &Record{}, "shop/web/foreign", friday); !c.IsEmpty {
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
	if _, c := findListed(listings, "shop/web/dump", friday); c.Position != "latest?:2" {
		t.Errorf("the position is %q, want that of the latest holder without its control character", c.Position)
	}
	if got := ShortenPosition(strings.Repeat("/long", 100) + ":12"); len(got) != maxPositionBytes || !strings.HasSuffix(got, "/long:12") {
		t.Errorf("a long position becomes %q, want its last %d bytes", got, maxPositionBytes)
	}
}

func TestRecordKeepsPositionWithoutLiveReplica(t *testing.T) {
	r := &Record{notes: notes{IsInCrontab: true}}
	SetPosition(r, "/etc/conch.crontab:3")
	if _, c := FindReplicas(nil, r, "shop/web/dump", friday); c.Position != "/etc/conch.crontab:3" {
		t.Errorf("the position is %q, want that of the record", c.Position)
	}
}

func TestOnlyStandbyWithWhollyDifferentCrontabIsForeign(t *testing.T) {
	listing := func(base, program string, holderToken uint64) *Listing {
		l := crontabListing("hash", base, "", holderToken)
		l.Jobs[base] = ListedLine{Program: program}
		return l
	}
	for name, tt := range map[string]struct {
		holder, standby *Listing
		want            bool
	}{
		"other lines":               {listing("a", "1111", 7), listing("b", "2222", 0), true},
		"an edited line":            {listing("a", "1111", 7), listing("b", "1111", 0), false},
		"a line with the same name": {listing("a", "1111", 7), listing("a", "2222", 0), false},
		"a holder without hashes":   {listing("a", "", 7), listing("b", "2222", 0), false},
		"no holder":                 {listing("a", "1111", 0), listing("b", "2222", 0), false},
	} {
		if got := IsForeign(tt.standby, []*Listing{tt.holder}); got != tt.want {
			t.Errorf("%s: IsForeign = %v, want %v", name, got, tt.want)
		}
	}
	holder, standby := listing("a", "1111", 7), listing("b", "2222", 0)
	standby.ForeignDue = friday
	for at, want := range map[time.Time]string{friday.Add(-time.Second): "", friday.Add(time.Second): "hash"} {
		_, c := FindReplicas([]*Listing{holder, standby}, &Record{notes: notes{IsInCrontab: true}}, "shop/web/a", at)
		if c.ForeignHost != want {
			t.Errorf("at %v, the foreign host is %q, want %q", at, c.ForeignHost, want)
		}
	}
}

func TestDeadHolderIsNotListedOnceAnotherReplicaHoldsTheLock(t *testing.T) {
	dead, successor := crontabListing("dead", "dump", "crontab:1", 7), crontabListing("next", "dump", "crontab:1", 8)
	r := &Record{notes: notes{IsInCrontab: true}}
	replicas, c := FindReplicas([]*Listing{dead, successor}, r, "shop/web/dump", friday)
	if len(replicas) != 1 || replicas[0].Host != "next" {
		t.Errorf("the replicas are %+v, want only the new holder", replicas)
	}
	if c.IsAlone {
		t.Error("the new holder counts as alone, want the dead holder to have until the end of its listing to restart")
	}
	dead.HolderToken = 0 // A former holder that is alive lists the loss of its lock.
	if replicas, _ := FindReplicas([]*Listing{dead, successor}, r, "shop/web/dump", friday); len(replicas) != 2 {
		t.Errorf("the replicas are %+v, want the holder and the former holder", replicas)
	}
}
