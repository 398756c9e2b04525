package report

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/sdk"
)

// TestStatusShowsEachKindOfWarningWithin100Columns checks that every warning is a sentence, and that the status fits into 100 columns
// whatever the names are.
func TestStatusShowsEachKindOfWarningWithin100Columns(t *testing.T) {
	now := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	ago, soon := now.Add(-14*time.Hour), now.Add(3*time.Second)
	for _, name := range []string{"n3", "conch-3." + strings.Repeat("namespace", 5)} {
		node := sdk.NodeStatus{
			Name:               name,
			Endpoint:           name + ".conch-nodes.default.svc.cluster.local:7654",
			Role:               "follower",
			State:              "catching-up",
			Version:            "0.9.0",
			Term:               7,
			Applied:            1_000_000,
			DiskFreeBytes:      3 << 20,
			DiffersIndex:       812,
			MemoryBytes:        4 << 30,
			MemoryLimitBytes:   5 << 30,
			CertificateExpires: &soon,
		}
		for _, x := range []struct {
			look sdk.Look
			want string
		}{
			{sdk.Look{What: "node", Name: name}, ": catching-up; one more failure would lose quorum"},
			{sdk.Look{What: "node", Name: name, Spare: 1}, ": catching-up; the cluster tolerates the loss of 1 more node"},
			{sdk.Look{What: "differs", Name: name}, "DIFFERS from the majority at log index 812"},
			{sdk.Look{What: "disk", Name: name}, "low on disk space (3.0 MiB free)"},
			{sdk.Look{What: "memory", Name: name}, "LOW ON MEMORY (needs 4.0 GiB of 5.0 GiB"},
			{sdk.Look{What: "quota"}, "the data is close to the quota"},
			{sdk.Look{What: "clock", Name: name}, "clock skew on " + name},
			{sdk.Look{What: "certificate", Name: name, Ends: &soon}, "expires soon, at 12:00:03"},
			{sdk.Look{What: "certificate", Name: name, Ends: &ago}, "HAS EXPIRED at 2026-03-13 22:00:00"},
			{sdk.Look{
				What: "held", Name: "backup", Host: name, Since: &ago, UsualMillis: 95_000, Waiting: 2,
			}, "for 14h00m (usually 1m35s); 2 waiting"},
			{sdk.Look{
				What: "expiring", Name: "backup", Since: &ago, Ends: &soon, Next: "b",
			}, "its session expires in 3s; next in line is b"},
			{sdk.Look{What: "lost", Name: "primary", Since: &ago}, "election primary has had no leader for 14h00m"},
			{sdk.Look{What: "of a later version", Name: "x"}, "of a later version x"},
		} {
			var out strings.Builder
			p := New(&out, false)
			p.Now, p.Zone = func() time.Time { return now }, time.UTC
			s := sdk.Status{
				Cell:       "default",
				Leader:     name,
				Nodes:      []sdk.NodeStatus{node},
				Sessions:   1_000_000,
				Locks:      4_000_000,
				Waiters:    100_000,
				Elections:  100_000,
				Candidates: 100_000,
				StateBytes: 1023 << 20,
				QuotaBytes: 1 << 40,
				Looks:      []sdk.Look{x.look},
			}
			if err := p.Status(s); err != nil {
				t.Fatal(err)
			}
			joined := strings.Join(strings.Fields(out.String()), " ")
			if !strings.Contains(joined, "warnings: ") || !strings.Contains(joined, strings.TrimSpace(x.want)) {
				t.Errorf("the status for %+v is\n%swant \"warnings: \" and %q in it", x.look, &out, x.want)
			}
			for line := range strings.Lines(out.String()) {
				if utf8.RuneCountInString(strings.TrimRight(line, "\n")) > 100 && strings.Contains(strings.TrimSpace(line), " ") {
					t.Errorf("a line of the status has %d columns, want at most 100:\n%s",
						utf8.RuneCountInString(strings.TrimRight(line, "\n")), line)
				}
			}
		}
	}
}

// TestQuorumLossWarningNamesMissingNodes checks that the status of a cell without a leader names the nodes that are missing for a quorum.
func TestQuorumLossWarningNamesMissingNodes(t *testing.T) {
	up, away := sdk.NodeStatus{Name: "n1", Role: "candidate"}, sdk.NodeStatus{Name: "n2", Role: "unknown"}
	for _, x := range []struct {
		leader string
		nodes  []sdk.NodeStatus
		want   string
	}{
		{"n1", []sdk.NodeStatus{up, away, away}, ""},
		{"", []sdk.NodeStatus{up, up, away}, ""},
		{"", []sdk.NodeStatus{up, up, away, {Name: "copy", Role: "unknown", Learner: true}}, ""},
		{
			"", []sdk.NodeStatus{up, {Name: "n3", Role: "unknown"}, away},
			"start n2, n3; the responding node may only be cut off, so check that no other node has a leader; if none has, and their data is permanently lost",
		},
	} {
		list := New(&strings.Builder{}, false).Warnings(sdk.Status{Leader: x.leader, Nodes: x.nodes})
		got := strings.Join(list, "\n")
		if !strings.Contains(got, x.want) {
			t.Errorf("with the leader %q and the nodes %+v: the warnings are %q, want %q in them", x.leader, x.nodes, got, x.want)
		}
		if x.want == "" && got != "" {
			t.Errorf("with the leader %q and the nodes %+v: the warnings are %q, want none", x.leader, x.nodes, got)
		}
	}
}

// TestStatusOmitsFailureToleranceWithoutLeader checks that the status of a cell without a leader does not say how many more nodes may fail.
func TestStatusOmitsFailureToleranceWithoutLeader(t *testing.T) {
	s := sdk.Status{
		Nodes: []sdk.NodeStatus{{Name: "n1", Role: "candidate", State: "leaderless"}},
		Looks: []sdk.Look{{What: "node", Name: "n1"}},
	}
	if list := New(&strings.Builder{}, false).Warnings(s); len(list) != 1 || list[0] != "n1: leaderless" {
		t.Errorf("the warnings are %q, want only \"n1: leaderless\"", list)
	}
}

// TestStatusSaysThatClusterIsNotFormedYet checks that the status says that a cell has no nodes yet, and does not wrap a command over two
// lines.
func TestStatusSaysThatClusterIsNotFormedYet(t *testing.T) {
	var out strings.Builder
	if err := New(&out, false).Status(sdk.Status{Cell: "default", Exposed: "10.0.0.1:7654"}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"cluster is not formed yet", " conch auth enable\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the status lacks %q:\n%s", want, &out)
		}
	}
}

// TestStatusShowsFeatureLevelOnlyDuringUpgrade checks that the status mentions the feature level only while an upgrade is pending.
func TestStatusShowsFeatureLevelOnlyDuringUpgrade(t *testing.T) {
	nodes := []sdk.NodeStatus{{Name: "n1", Healthy: true}}
	for _, tt := range []struct {
		status sdk.Status
		want   string
		level  bool
	}{
		{sdk.Status{Level: 4, Leader: "n1", Nodes: nodes}, "led by n1", false},
		{sdk.Status{Level: 3, Leader: "n1", Nodes: nodes, LevelWaits: "--max-level 3 on n1"}, "feature level 3: --max-level 3 on n1", true},
		{sdk.Status{
			Level: 2, LevelWaits: "the cluster is not formed yet on n1: waiting for n2",
		}, "cluster is not formed yet: waiting for n2\n", false},
	} {
		var out strings.Builder
		if err := New(&out, false).Status(tt.status); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), tt.want) || strings.Contains(out.String(), "level") != tt.level {
			t.Errorf("the status is\n%swant %q in it, and the word \"level\" %s",
				&out, tt.want, map[bool]string{true: "present", false: "absent"}[tt.level])
		}
	}
}

func TestQuorumLossWarningSaysToFixRejectedCertificatesFirst(t *testing.T) {
	p, s := &Printer{}, sdk.Status{Nodes: []sdk.NodeStatus{{Name: "n1"}, {Name: "n2", Role: "unknown"}, {Name: "n3", Role: "unknown"}}}
	if got := p.Warnings(s)[0]; !strings.Contains(got, "members recover") {
		t.Errorf("without a known cause, the warning does not mention members recover: %s", got)
	}
	s.Looks = []sdk.Look{{What: health.KindDamage, Name: "n1", Text: health.UnusableCertificates("n1")}}
	if got := p.Warnings(s)[0]; !strings.Contains(got, "correct the certificates first") {
		t.Errorf("with a rejected certificate, the warning is %q, want \"correct the certificates first\" in it", got)
	}
}

func TestWarningsSayThatAFullListMayBeIncomplete(t *testing.T) {
	for n, want := range map[int]bool{bounds.WarningsPerKind - 1: false, bounds.WarningsPerKind: true} {
		s := sdk.Status{Leader: "n1", Looks: slices.Repeat([]sdk.Look{{What: "lost", Text: "no leader"}}, n)}
		list := New(&strings.Builder{}, false).Warnings(s)
		if got := slices.Contains(list, "more elections may have no leader: see conch elections ls"); got != want {
			t.Errorf("with %d warnings, the note about further ones is shown: %t, want %t", n, got, want)
		}
	}
}
