package machine

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

// TestStateMachineMatchesGoldenScripts runs testdata/*.txt. Each block is one step:
//
//	limits sessions=N claims=N of-session=N waiters=N audit=N quota=BYTES together=N aside=N   starts a new machine
//	entry [level=N] [later=MS] [corrects=MS] [elapsed=MS] [heard=SESSION:NUMBER,…] [repeat=N] [from=IDENTITY] [starts]
//	    (one entry of the log, followed by its commands, one on each line)
//	    open NONCE ttl=MS [label=KEY:VALUE]
//	    lease NONCE ttl=MS [id=SESSION]
//	    close SESSION | died SESSION NONCE | end SESSION REASON [force]
//	    disconnected SESSION… | connected SESSION…
//	    acquire SESSION SEQUENCE LOCK[:shared|:PERMITS/CAPACITY]… [any] [keep] [under=TOKEN] [primary=INDEX]
//	        [try] [wait=MS] [delay=MS] [least=MS] [most=MS] [acked=N] [label=…]
//	    release SESSION SEQUENCE LOCK TOKEN [acked=N] [ended]
//	    value SESSION SEQUENCE LOCK TOKEN VALUE
//	    cancel SESSION SEQUENCE CLAIM [acked=N]
//	    inuse SESSION CLAIM
//	    break LOCK TOKEN REASON [force]
//	    resize LOCK CAPACITY | forget LOCK
//	    renew-handle SESSION NONCE LOCK TOKEN [ttl=MS] [detach] | release-handle SESSION NONCE LOCK TOKEN
//	    campaign SESSION SEQUENCE ELECTION VALUE [priority=N] [preempt] [tenure=MS] [aging=MS]
//	        [try] [wait=MS] [delay=MS] [least=MS] [most=MS] [acked=N]
//	    proclaim SESSION SEQUENCE ELECTION TOKEN VALUE      an operator sends these three with session and sequence 0
//	    resign SESSION SEQUENCE ELECTION TOKEN [REASON] [ended] [force]
//	    transfer SESSION SEQUENCE ELECTION TOKEN TO [REASON]
//	    put SESSION SEQUENCE KEY VALUE [owner=SESSION] [if=LOCK:TOKEN]   session and sequence 0: no session
//	    delete KEY [END] | compact REVISION | hash | garbage
//	    attest ACTION NAME OUTCOME
//	    short [NODE]   the state does not grow while a node is short of memory
//	    configure [quota=BYTES] [revisions=N] [age=MS] [initial]
//	restart   the state is written to a snapshot and read again
//	show      sessions, locks, elections and keys as they are
//	settings  the current settings
//	wall      the wall time, and what history is kept
//	audit [revision=R]   the events from a revision on
//
// The output of an entry follows it, in order: replies, then events; a repeated entry has no output.
func TestStateMachineMatchesGoldenScripts(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found %d scripts in testdata, error %v, want at least one and no error", len(paths), err)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			s := &scriptRunner{}
			s.m = New(s.limits)
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				s.t = t
				out := s.runStep(d)
				if err := s.m.Check(); err != nil {
					t.Fatalf("%s: %v", d.Pos, err)
				}
				return out
			})
		})
	}
}

type scriptRunner struct {
	t      *testing.T
	m      *Machine
	limits Limits
	index  uint64
	n      uint64
	ahead  int64 // the offset of the wall time, in addition to 100 ms for each entry
}

func (s *scriptRunner) runStep(d *datadriven.TestData) string {
	switch d.Cmd {
	case "limits":
		s.limits = Limits{
			Sessions: intArgument(d, "sessions"), Claims: intArgument(d, "claims"),
			ClaimsOfSession: intArgument(d, "of-session"), Waiters: intArgument(d, "waiters"), Audit: intArgument(d, "audit"),
			Together: intArgument(d, "together"), Aside: intArgument(d, "aside"),
			Store: store.Options{QuotaBytes: int64(intArgument(d, "quota"))},
		}
		s.m, s.index = New(s.limits), 0
		return ""
	case "entry":
		return s.applyEntry(d)
	case "restart":
		index, term := s.m.Applied()
		fresh := New(s.limits)
		if err := fresh.Restore(bytes.NewReader(snapshotOf(s.m)), index, term); err != nil {
			s.t.Fatal(err)
		}
		cost.NoSharedStrings(s.t, fresh, fresh.Store())
		s.m = fresh
		return fmt.Sprintf("entry %d, cluster time %d ms, revision %d, token %d\n",
			index, s.m.Now()/sessions.Millisecond, s.m.Store().Revision(), s.m.LastToken())
	case "settings":
		return fmt.Sprintf("%+v\n", s.m.Store().Settings())
	case "wall":
		return fmt.Sprintf("%d ms, moved by %d ms, latest %d ms; history from revision %d on\n",
			s.m.WallMillis(), s.m.CorrectionMillis(), s.m.maxWallMillis, max(1, s.m.Store().Compacted()))
	case "show":
		return s.formatState()
	case "audit":
		var l strings.Builder
		s.m.Audit(AuditKey(uint64(intArgument(d, "revision"))), func(_ string, e *AuditEvent) bool {
			fmt.Fprintf(&l, "%d: %+v\n", e.Number, *e)
			return true
		})
		return l.String()
	}
	s.t.Fatalf("%s: unknown script step %q", d.Pos, d.Cmd)
	return ""
}

func intArgument(d *datadriven.TestData, key string) (n int) {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			n, _ = strconv.Atoi(a.Vals[0])
		}
	}
	return n
}

func (s *scriptRunner) applyEntry(d *datadriven.TestData) string {
	h := Header{
		Level:   Level(intArgument(d, "level")),
		Millis:  1_000_000 + int64(s.index)*100,
		Elapsed: sessions.Duration(intArgument(d, "elapsed")) * sessions.Millisecond,
	}
	h.Digests, h.Losses = h.Level >= 4, h.Level >= 4
	h.LockRules, h.Summarize = h.Level >= 5, h.Level >= 5
	h.RecordOperators = h.Level >= 5
	by := intArgument(d, "corrects") // corrects the wall time from this entry on
	h.Corrects, s.ahead = by != 0, s.ahead+int64(by+intArgument(d, "later"))
	h.Millis, h.StartsCounters = h.Millis+s.ahead, d.HasArg("starts")
	for _, a := range d.CmdArgs {
		if a.Key == "heard" {
			for _, v := range a.Vals {
				id, n, _ := strings.Cut(v, ":")
				h.KeepAlives = append(h.KeepAlives, KeepAlive{sessions.ID(parseNumber(id)), parseNumber(n)})
			}
		}
	}
	var from *Sender
	for _, a := range d.CmdArgs {
		if a.Key == "from" {
			from = &Sender{Identity: a.Vals[0], Credential: "c1", Address: "10.0.0.1:5", Node: "n1"}
		}
	}
	b := h.Append(nil)
	first := s.n
	isReport := map[uint64]bool{}
	for _, line := range slices.Repeat(strings.Split(strings.TrimSpace(d.Input), "\n"), max(1, intArgument(d, "repeat"))) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		s.n++
		if line == "garbage" {
			b = append(b, 0, 0, 0, 3, 99, 1, byte(s.n))
			continue
		}
		op := parseOp(strings.Fields(line))
		_, isReport[s.n] = op.(*Presence)
		b = Command{Origin: 1, Request: s.n, Sender: from, Op: op}.Append(b)
	}
	s.index++
	s.m.Begin()
	if err := s.m.Apply(s.index, 1, b); err != nil {
		s.t.Fatal(err)
	}
	out := s.m.Commit()
	if d.HasArg("repeat") {
		return ""
	}
	var l strings.Builder
	for _, r := range out.Results {
		if isReport[r.Request] && r.Reply.Code == OK {
			fmt.Fprintf(&l, "%d: %d handled\n", r.Request-first, r.Reply.Number)
			continue
		}
		fmt.Fprintf(&l, "%d: %s\n", r.Request-first, formatReply(r.Reply))
	}
	for _, e := range out.Events {
		fmt.Fprintf(&l, "→ session %d: %s\n", e.Session, formatEvent(e))
	}
	for _, x := range out.Wanted {
		if x.Cached {
			fmt.Fprintf(&l, "→ session %d: claim %d: give it back\n", x.Claim.Session, x.Claim.Sequence)
		}
	}
	return l.String()
}

func parseNumber(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64)
	return n
}

// splitOptions removes key=value words and flags from words, and returns the removed options.
func splitOptions(words []string) (rest []string, o map[string]string) {
	o = map[string]string{}
	for _, w := range words {
		key, value, ok := strings.Cut(w, "=")
		if ok || w == "try" || w == "preempt" || w == "initial" || w == "ended" || w == "any" || w == "keep" || w == "force" {
			o[key] = value
		} else {
			rest = append(rest, w)
		}
	}
	return rest, o
}

func parseOp(words []string) Op {
	w, o := splitOptions(words)
	at := func(i int) uint64 {
		if i < len(w) {
			return parseNumber(w[i])
		}
		return 0
	}
	request := func() Request {
		return Request{Session: sessions.ID(at(1)), Sequence: sessions.Sequence(at(2)), Acked: sessions.Sequence(parseNumber(o["acked"]))}
	}
	var labels sessions.Labels
	if key, value, ok := strings.Cut(o["label"], ":"); ok {
		labels = sessions.Labels{{Key: key, Value: value}}
	}
	hold := Hold{Min: parseNumber(o["least"]), Max: parseNumber(o["most"])}
	_, force := o["force"]
	switch w[0] {
	case "open":
		op := &OpenSession{TTL: parseNumber(o["ttl"]), Labels: labels}
		copy(op.Nonce[:], w[1])
		return op
	case "lease":
		op := &OpenSession{TTL: parseNumber(o["ttl"]), Lease: true, Wanted: sessions.ID(parseNumber(o["id"]))}
		copy(op.Nonce[:], w[1])
		return op
	case "close":
		return &EndSession{Session: sessions.ID(at(1)), Why: locks.Closed}
	case "died":
		op := &EndSession{Session: sessions.ID(at(1)), Why: locks.Closed}
		copy(op.DeadNonce[:], w[2])
		return op
	case "disconnected", "connected":
		op := &Presence{Connected: w[0] == "connected"}
		for _, id := range w[1:] {
			op.Sessions = append(op.Sessions, sessions.ID(parseNumber(id)))
		}
		return op
	case "end":
		return &EndSession{Session: sessions.ID(at(1)), Why: locks.Ended, Reason: strings.Join(w[2:], " "), Force: force}
	case "acquire":
		_, try := o["try"]
		op := &Acquire{
			Request: request(),
			Try:     try,
			Wait:    parseNumber(o["wait"]),
			Delay:   parseNumber(o["delay"]),
			Labels:  labels,
			Hold:    hold,
		}
		op.Primary = uint8(parseNumber(o["primary"]))
		_, op.Any = o["any"]
		_, op.Cache = o["keep"]
		if t := parseNumber(o["under"]); t != 0 {
			op.Under = []locks.Token{locks.Token(t)}
		}
		for _, x := range w[3:] {
			op.Items = append(op.Items, parseItem(x))
		}
		return op
	case "release":
		_, ended := o["ended"]
		return &Release{Request: request(), Name: locks.Name(w[3]), Token: locks.Token(at(4)), Ended: Ended(ended)}
	case "cancel":
		return &Cancel{Request: request(), Claim: sessions.Sequence(at(3))}
	case "inuse":
		return &InUse{Claim: locks.ClaimID{Session: sessions.ID(at(1)), Sequence: sessions.Sequence(at(2))}}
	case "break":
		return &Break{Name: locks.Name(w[1]), Token: locks.Token(at(2)), Reason: strings.Join(w[3:], " "), Force: force}
	case "resize", "forget":
		return &Resize{Name: locks.Name(w[1]), Capacity: uint32(at(2)), Forget: w[0] == "forget"}
	case "renew-handle", "release-handle":
		h := Handle{Session: sessions.ID(at(1)), Name: locks.Name(w[3]), Token: locks.Token(at(4))}
		copy(h.Nonce[:], w[2])
		if w[0] == "release-handle" {
			return &ReleaseHandle{Handle: h}
		}
		return &RenewHandle{Handle: h, TTLMillis: parseNumber(o["ttl"]), Detach: slices.Contains(w, "detach")}
	case "campaign":
		op := &Campaign{
			Request: request(),
			Name:    locks.Name(w[3]),
			Value:   []byte(w[4]),
			Tenure:  parseNumber(o["tenure"]),
			Aging:   parseNumber(o["aging"]),
			Wait:    parseNumber(o["wait"]),
			Delay:   parseNumber(o["delay"]),
			Hold:    hold,
		}
		op.Priority, _ = strconv.ParseInt(o["priority"], 10, 64)
		_, op.Try = o["try"]
		_, op.Preempt = o["preempt"]
		return op
	case "proclaim", "value":
		return &Proclaim{
			Leadership: Leadership{request(), locks.Name(w[3]), locks.Token(at(4))},
			Value:      []byte(w[5]),
			OfLock:     w[0] == "value",
		}
	case "resign":
		_, ended := o["ended"]
		return &Resign{
			Ended:      Ended(ended),
			Leadership: Leadership{request(), locks.Name(w[3]), locks.Token(at(4))},
			Reason:     strings.Join(w[5:], " "),
			Force:      force,
		}
	case "transfer":
		return &Transfer{
			Leadership: Leadership{request(), locks.Name(w[3]), locks.Token(at(4))},
			To:         sessions.ID(at(5)),
			Reason:     strings.Join(w[6:], " "),
		}
	case "put":
		op := &Txn{Request: request()}
		op.Txn.Success = []store.Op{{Put: &store.PutOp{Key: w[3], Value: []byte(w[4]), Session: parseNumber(o["owner"])}}}
		if lock, token, ok := strings.Cut(o["if"], ":"); ok {
			op.Txn.Compares = []store.Compare{{Target: store.TargetHeldLock, Key: lock, Number: parseNumber(token)}}
		}
		return op
	case "delete":
		return &Txn{Txn: store.Txn{Success: []store.Op{{Delete: &store.DeleteOp{Key: w[1], End: strings.Join(w[2:], "")}}}}}
	case "attest":
		return &RecordAudit{Action: Action(w[1]), Kind: rbac.Cluster, Name: w[2], Outcome: Outcome(w[3])}
	case "compact":
		return &Compact{Revision: at(1)}
	case "short":
		return &StopGrowth{Node: strings.Join(w[1:], "")}
	case "configure":
		_, initial := o["initial"]
		return &Configure{
			QuotaBytes:    parseNumber(o["quota"]),
			KeepRevisions: parseNumber(o["revisions"]),
			KeepMillis:    parseNumber(o["age"]),
			Initial:       initial,
		}
	case "hash":
		return &Hash{}
	}
	panic(fmt.Sprintf("unknown script command %q", words))
}

func parseItem(s string) locks.Item {
	n, how, _ := strings.Cut(s, ":")
	it := locks.Item{Name: locks.Name(n)}
	switch permits, capacity, ok := strings.Cut(how, "/"); {
	case how == "shared":
		it.Mode = locks.Shared
	case ok:
		it.Mode, it.Permits, it.Capacity = locks.Permits, uint32(parseNumber(permits)), uint32(parseNumber(capacity))
	}
	return it
}

var codes = map[Code]string{
	InvalidArgument: "INVALID_ARGUMENT", SessionNotFound: "SESSION_NOT_FOUND", SequenceTooOld: "SEQUENCE_TOO_OLD", Held: "HELD",
	WaitTimedOut: "WAIT_TIMED_OUT", ClaimCancelled: "CLAIM_CANCELLED", NotHolder: "NOT_HOLDER", TokenMismatch: "TOKEN_MISMATCH",
	LimitReached: "LIMIT_REACHED", NoSpace: "NO_SPACE", Compacted: "COMPACTED", FutureRevision: "FUTURE_REVISION",
	NotFound: "NOT_FOUND", CapacityMismatch: "CAPACITY_MISMATCH", ClaimBroken: "CLAIM_BROKEN",
	ClaimTransferred: "CLAIM_TRANSFERRED", AgingMismatch: "AGING_MISMATCH", ClaimExpired: "CLAIM_EXPIRED", Deadlock: "DEADLOCK",
}

func formatReply(p Reply) string {
	var l []string
	add := func(ok bool, format string, a ...any) {
		if ok {
			l = append(l, fmt.Sprintf(format, a...))
		}
	}
	switch {
	case p.Code != OK:
		add(true, "%s: %s;", codes[p.Code], p.Message)
		add(p.Session != 0, "held by session %d, token %d, since %d, labels %v, place %d;",
			p.Session, p.Token, p.Since, p.Labels, p.Position)
		add(p.Code == CapacityMismatch && p.Message == "", "capacity %d, requested %d;", p.Number, p.Limit)
		for _, step := range p.Cycle {
			add(true, "%q (%s);", step.Name, step.Who())
		}
	case p.Claim != nil:
		add(true, "%s;", formatClaim(p.Claim))
	case p.Txn != nil:
		add(true, "succeeded %v;", p.Txn.Succeeded)
	case p.TTL > 0:
		add(true, "session %d, TTL %d ms;", p.Session, p.TTL)
	default:
		add(true, "ok;")
		add(p.WasGranted, "it had been granted;")
		add(p.Number != 0, "the capacity was %d, %d waiters rejected;", p.Number, p.Position)
		add(p.Token != 0, "token %d leads;", p.Token)
	}
	add(true, "revision %d", p.Revision)
	return strings.Join(l, " ")
}

func formatClaim(c *ClaimState) string {
	if !c.Granted {
		return fmt.Sprintf("queued %v, place %d", c.Names, c.Position) + heldFor(c)
	}
	s := fmt.Sprintf("granted %v, token %d, at revision %d", c.Names, c.Token, c.Revision)
	if c.Election {
		s += fmt.Sprintf(", term %d", c.Term)
	}
	if c.Cached {
		s += ", a block"
	}
	if p := c.Predecessor; p.Token != 0 {
		s += fmt.Sprintf(", after token %d of session %d (%v)", p.Token, p.Session, p.Ended)
		if p.WasCached() {
			s += fmt.Sprintf(" up to token %d", p.Newest())
		}
		if c.Election || p.Value != "" {
			s += fmt.Sprintf(" with %q", p.Value)
		}
	}
	return s + heldFor(c)
}

func heldFor(c *ClaimState) (s string) {
	if c.Min != 0 {
		s = fmt.Sprintf(", for at least %d ms", c.Min/sessions.Millisecond)
	}
	if c.Left != 0 {
		s += fmt.Sprintf(", for %d ms", c.Left/sessions.Millisecond)
	}
	return s
}

func formatEvent(e Event) string {
	switch e.Kind {
	case Alive:
		return fmt.Sprintf("keep-alive %d was heard; revision %d", e.Number, e.Revision)
	case ClaimGranted, ClaimOver:
		return fmt.Sprintf("claim %d: %s", e.Sequence, formatReply(*e.Reply))
	}
	if e.Why == locks.NotEnded {
		return fmt.Sprintf("not known; revision %d", e.Revision)
	}
	return strings.TrimSpace(fmt.Sprintf("over, %v; revision %d %s", e.Why, e.Revision, e.Reason))
}

func describeWait(c *locks.Claim) string {
	if c.IsAside() {
		return "is set aside"
	}
	return "waits"
}

func (s *scriptRunner) formatState() string {
	var l strings.Builder
	fmt.Fprintf(&l, "cluster time %d ms, revision %d, token %d\n", s.m.Now()/sessions.Millisecond, s.m.Store().Revision(), s.m.LastToken())
	for _, x := range s.m.SessionsAfter(0, 100) {
		fmt.Fprintf(&l, "session %d: %d of %d ms left", x.ID, x.Remaining(s.m.Now())/sessions.Millisecond, x.TTL/sessions.Millisecond)
		if d := s.m.DisconnectedFor(x.ID); d > 0 {
			fmt.Fprintf(&l, ", disconnected for %d ms", d/sessions.Millisecond)
		}
		l.WriteByte('\n')
	}
	held, err := s.m.Store().Range(store.Query{Space: store.Locks, Key: store.Everything, End: store.Everything})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, rec := range held.Records {
		r, err := locks.ReadRecord([]byte(rec.Value))
		if err != nil {
			s.t.Fatal(err)
		}
		fmt.Fprintf(&l, "lock %s: revision %d, version %d, newest token %d", rec.Key, rec.Mod, rec.Version, r.Token)
		for _, h := range r.Holders {
			fmt.Fprintf(&l, ", held by session %d with token %d", h.Claim.Session, h.Token)
		}
		if r.Delayed != 0 {
			fmt.Fprintf(&l, ", delayed until %d ms", r.Delayed/sessions.Millisecond)
		}
		if r.Last.Token != 0 {
			fmt.Fprintf(&l, ", last was token %d (%v)", r.Last.Token, r.Last.Ended)
		}
		l.WriteByte('\n')
	}
	for _, n := range s.m.Locks().Names(func(locks.Name) bool { return true }) {
		s.m.Locks().Get(n).Waiters(func(c *locks.Claim, it locks.Item) bool {
			fmt.Fprintf(&l, "lock %s: claim %d of session %d %s\n", n, c.ID.Sequence, c.ID.Session, describeWait(c))
			return true
		})
	}
	s.m.Store().Visit(store.Query{Space: store.Elections, End: store.Everything}, func(rec store.Record) bool {
		v, _ := s.m.ElectionOf(rec, 100)
		fmt.Fprintf(&l, "election %s: revision %d, version %d, term %d, newest token %d",
			v.Name, v.Mod, rec.Version, v.Record.Term, v.Record.Token)
		if x := v.Record.Leader; x != nil {
			fmt.Fprintf(&l, ", led by session %d with %q", x.Claim.Session, x.Value)
		}
		if d := v.Record.Delayed; d > s.m.Now() {
			fmt.Fprintf(&l, ", nobody leads until %d ms", d/sessions.Millisecond)
		}
		if v.Preempt != 0 {
			fmt.Fprintf(&l, ", will be pre-empted at %d ms", v.Preempt/sessions.Millisecond)
		}
		if p := v.Record.Last; p.Token != 0 {
			fmt.Fprintf(&l, ", last was token %d (%v)", p.Token, p.Ended)
		}
		l.WriteByte('\n')
		for _, c := range v.Candidates {
			fmt.Fprintf(&l, "election %s: %d. claim %d of session %d %s, priority %d\n",
				v.Name, c.Position, c.ID.Sequence, c.ID.Session, describeWait(c.Claim), c.Effective)
		}
		return true
	})
	s.m.Store().Visit(store.Query{Space: store.Keys, End: store.Everything}, func(rec store.Record) bool {
		fmt.Fprintf(&l, "key %s: %q, revision %d, owner %d\n", rec.Key, rec.Value, rec.Mod, rec.Session)
		return true
	})
	return l.String()
}
