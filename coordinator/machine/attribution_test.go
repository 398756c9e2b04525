package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// recordingMachine is a machine whose log entries are recorded. Each command is a separate entry.
type recordingMachine struct {
	t     *testing.T
	m     *Machine
	h     Header
	lines []logLine
	n     uint64
}

func newRecordingMachine(t *testing.T, l Limits) *recordingMachine {
	return &recordingMachine{t: t, m: New(l), h: Header{Level: Newest, Elapsed: sessions.Millisecond, Millis: 1_790_000_000_000}}
}

func (x *recordingMachine) applyOp(sender string, op Op) Reply {
	x.t.Helper()
	x.n++
	x.h.Millis++
	c := Command{Origin: 1, Request: x.n, Op: op}
	if sender != "" {
		c.Sender = &Sender{Identity: sender, Credential: "c", Address: "10.0.0.1:5", Node: "n1"}
	}
	entry := c.Append(x.h.Append(nil))
	x.m.Begin()
	if err := x.m.Apply(x.n, 1, entry); err != nil {
		x.t.Fatal(err)
	}
	r := x.m.Commit().Results[0].Reply
	x.lines = append(x.lines, logLine{entry, stateAfter(x.m)})
	if r.Code != OK {
		x.t.Fatalf("command %+v got the reply %+v, want OK", op, r)
	}
	return r
}

// saveLog saves the log as a recorded log, unless a log of that name exists.
func (x *recordingMachine) saveLog(name string) {
	path := filepath.Join(recordedDir, name+".txt")
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	writeRecorded(x.t, path, x.lines)
	x.t.Errorf("%s is new: commit it, and never change it", path)
}

func (x *recordingMachine) openSession(nonce byte, owner string) sessions.ID {
	return x.applyOp(owner, &OpenSession{Nonce: sessions.Nonce{nonce}, TTL: 3_600_000, Opener: owner}).Session
}

// TestLockHistoryKeepsHolderIdentityAfterSessionEnds checks that a tenure records the identity that opened the holder's session, even
// after the session has ended and the lock's history has been dropped.
func TestLockHistoryKeepsHolderIdentityAfterSessionEnds(t *testing.T) {
	x := newRecordingMachine(t, recordedLimits)
	x.applyOp("", &Configure{QuotaBytes: 64 << 20, KeepRevisions: 5})
	thief, nobody := x.openSession(1, "prod/thief"), x.openSession(2, "")
	labels := sessions.Labels{{Key: "user", Value: "backup"}}
	for sequence, how := range []locks.Item{
		{Name: "db"}, {Name: "pool", Mode: locks.Permits, Permits: 1, Capacity: 2}, {Name: "log", Mode: locks.Shared},
	} {
		q := sessions.Sequence(sequence + 1)
		token := x.applyOp("", &Acquire{Request: Request{thief, q, 0}, Items: []locks.Item{how}, Labels: labels}).Claim.Token
		rec, _ := x.m.Store().Get(store.Locks, string(how.Name))
		if how.Mode == locks.Exclusive {
			if r, err := locks.ReadRecord([]byte(rec.Value)); err != nil || r.Holders[0].Identity != "prod/thief" {
				t.Errorf("the record of lock %s has the holders %+v, error %v, want the identity prod/thief and no error",
					how.Name, r.Holders, err)
			}
		}
		if how.Name == "db" {
			x.applyOp("ann", &Break{Name: how.Name, Token: token, Reason: "it hangs"})
		}
	}
	x.applyOp("", &Campaign{Request: Request{thief, 4, 0}, Name: "primary", Value: []byte("one"), Labels: labels})
	rec, _ := x.m.Store().Get(store.Elections, "primary")
	if r, err := elections.ReadRecord([]byte(rec.Value)); err != nil || r.Leader.Identity != "prod/thief" {
		t.Errorf("the election's record has the leader %+v, error %v, want the identity prod/thief and no error", r.Leader, err)
	}
	x.applyOp("", &EndSession{Session: thief, Why: locks.Closed})
	x.applyOp("", &Acquire{Request: Request{nobody, 1, 0}, Items: []locks.Item{{Name: "other"}}})
	x.applyOp("", &Release{Request: Request{nobody, 2, 1}, Name: "other", Token: x.m.LastToken()})
	for range 100 { // until the history of those locks is dropped
		x.applyOp("", &Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "k"}}}}})
	}
	if _, ok := x.m.Store().Row(tableTenure, []byte("db")); !ok {
		t.Error("lock db has no archived row of past holders, want one after its history was dropped")
	}
	for name, owner := range map[locks.Name]string{"db": "prod/thief", "pool": "prod/thief", "log": "prod/thief", "other": ""} {
		for _, past := range x.m.Tenures(name) {
			if past.Identity != owner {
				t.Errorf("a past holder of lock %s has the identity %q, want %q", name, past.Identity, owner)
			}
		}
		if len(x.m.Tenures(name)) == 0 {
			t.Errorf("lock %s has no past holders, want at least one", name)
		}
	}
	x.saveLog("identities")
}

// TestNoisyIdentityEvictsItsOwnAuditEvents checks that an identity that fills the audit log evicts its own events first, not an
// operator's events or the few events of other teams.
func TestNoisyIdentityEvictsItsOwnAuditEvents(t *testing.T) {
	x := newRecordingMachine(t, recordedLimits)
	x.applyOp("", &Configure{QuotaBytes: 1 << 20, KeepRevisions: 50}) // the audit log holds 20 events
	session := x.openSession(1, "team-b/job")
	deletes := func(identity string, n int) {
		for range n {
			x.applyOp(identity, &RecordAudit{Action: ActionDelete, Kind: rbac.Keys, Name: "under " + identity, Outcome: Done})
		}
	}
	deletes("team-c/cron", 3)
	for i := range 3 {
		token := x.applyOp("", &Acquire{
			Request: Request{session, sessions.Sequence(i + 1), 0}, Items: []locks.Item{{Name: "production"}},
		}).Claim.Token
		x.applyOp("team-a/oncall", &Break{Name: "production", Token: token, Reason: "incident 42", Force: true})
	}
	deletes("team-a/cron", 30) // another identity of the same team
	deletes("k8s/team-a/cron", 30)
	for i := range 20 {
		deletes(fmt.Sprintf("team-a/job-%d", i), 2) // many identities of one team do not get a larger share
	}
	of, newest := map[string]int{}, uint64(0)
	x.m.Audit("", func(_ string, e *AuditEvent) bool {
		of[e.Identity+" "+string(e.Action)]++
		newest = e.Number
		return true
	})
	for who, n := range map[string]int{"team-a/oncall force-break": 3, "team-c/cron delete": 3} {
		if of[who] != n {
			t.Errorf("the audit log has %d events of %q, want all %d", of[who], who, n)
		}
	}
	if of["k8s/team-a/cron delete"] < 5 || newest != x.m.LastAuditNumber() {
		t.Errorf("the audit log has the event counts %v and the newest event %d, want at least 5 deletes by k8s/team-a/cron and event %d",
			of, newest, x.m.LastAuditNumber())
	}
	if err := x.m.Check(); err != nil {
		t.Error(err)
	}
	x.saveLog("audit")
}

// TestAuditLogEvictsOldestAtFeatureLevel3AndBusiestIdentityAtLevel4 checks that the oldest audit event is evicted first below feature level
// 4, regardless of its identity.
func TestAuditLogEvictsOldestAtFeatureLevel3AndBusiestIdentityAtLevel4(t *testing.T) {
	x := newRecordingMachine(t, Limits{Audit: 10})
	x.h.Level = 3
	for i := range 30 {
		x.applyOp([]string{"ann", "bob", "bob"}[i%3], &RecordAudit{
			Action: ActionAdd, Kind: rbac.Cluster, Name: fmt.Sprint(i), Outcome: Done,
		})
	}
	var left []uint64
	note := func(_ string, e *AuditEvent) bool {
		left = append(left, e.Number)
		return true
	}
	x.m.Audit("", note)
	if !slices.Equal(left, []uint64{21, 22, 23, 24, 25, 26, 27, 28, 29, 30}) {
		t.Errorf("at level 3 the audit log keeps the events %v, want 21 to 30", left)
	}
	x.h.Level = 4 // from now on, the team with the most events loses its events first
	for i := range 20 {
		x.applyOp("bob", &RecordAudit{Action: ActionAdd, Kind: rbac.Cluster, Name: fmt.Sprint(i), Outcome: Done})
	}
	left = nil
	x.m.Audit("", note)
	if !slices.Equal(left, []uint64{22, 25, 28, 44, 45, 46, 47, 48, 49, 50}) {
		t.Errorf("at level 4 the audit log keeps the events %v, want 22, 25, 28 and 44 to 50", left)
	}
}
