package witness

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// This file draws what level 4 added.

// extendHeader sets the header fields of level 4, and sometimes corrects the wall time in either direction.
func (w *entryGenerator) extendHeader(h *machine.Header) {
	h.Digests, h.Losses = true, true
	h.Corrects = w.oneIn(12)
	if h.Corrects {
		w.millis = max(1, w.millis+w.Int64N(40_000)-20_000)
		h.Millis = w.millis
	}
}

// level4Op draws a command of level 4, or adds fields of level 4 to an older command.
func (w *entryGenerator) level4Op() machine.Op {
	switch w.IntN(16) {
	case 0, 1, 2:
		return w.directoryOp()
	case 3:
		q, name, token := w.randomGrant(false)
		return &machine.Proclaim{
			Request: q, Name: name, Token: token,
			Value:  fmt.Append(nil, w.request),
			OfLock: true,
		}
	case 4:
		o := w.acquireOp().(*machine.Acquire)
		o.Any = true
		return o
	case 5, 6:
		return w.acquireUnder()
	case 7, 8, 9:
		return w.cachedLockOp()
	case 10:
		return w.endedOp()
	case 11, 12:
		return w.level4Txn()
	case 13, 14:
		return &machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: w.level4Item()}}}
	}
	// The commands above leave fewer draws for a login, which succeeds only after its password was set.
	if w.oneIn(2) {
		password := &rbac.Password{Identity: "x", KiB: 1024, Passes: 1, Threads: 1, Salt: [16]byte{1}}
		return &machine.ChangeRights{By: "root", IsLocal: true, Changes: []rbac.Change{{Item: password}}}
	}
	return &machine.Login{ID: w.randomCredential(), Identity: "x", Salt: [16]byte{1}}
}

// acquireUnder draws a claim of a session that keeps a grant while it waits, which can close a cycle.
func (w *entryGenerator) acquireUnder() machine.Op {
	q, _, token := w.randomGrant(false)
	return &machine.Acquire{Request: q, Items: []locks.Item{{Name: names[w.IntN(len(names))]}}, Under: []locks.Token{token}}
}

// cachedName is a lock with so little contention that its last holder can cache it.
const cachedName = "cached"

// cachedLockOp draws the next step in the life of a cached lock: a claim that asks to cache it, a claim of another
// session, or a release with a token of the block.
func (w *entryGenerator) cachedLockOp() machine.Op {
	if w.machine.Sessions().Get(w.cacher) == nil {
		w.cacher = w.randomSession()
	}
	items := []locks.Item{{Name: cachedName}}
	for _, c := range w.machine.Claims(w.cacher) {
		if !c.Granted || c.Names[0] != cachedName {
			continue
		}
		if c.Cached && w.oneIn(2) {
			return &machine.Acquire{Request: w.nextRequest(w.randomSession()), Items: items, Try: w.oneIn(2), Wait: 150}
		}
		o := &machine.Release{Request: w.nextRequest(w.cacher), Name: cachedName, Token: c.Token}
		if c.Cached {
			o.Token += locks.Token(w.IntN(4))
		}
		return o
	}
	return &machine.Acquire{Request: w.nextRequest(w.cacher), Items: items, Cache: true, Try: true}
}

// endedOp draws the report of a holder or leader that its work has ended, often after an operator broke its grant.
func (w *entryGenerator) endedOp() machine.Op {
	if b := w.broken; b != nil {
		w.broken = nil
		b.Request = w.nextRequest(b.Session)
		return b
	}
	election := w.oneIn(3)
	q, name, token := w.randomGrant(election)
	if election {
		return &machine.Resign{Request: q, Name: name, Token: token, Ended: true}
	}
	release := &machine.Release{Request: q, Name: name, Token: token, Ended: true}
	if w.oneIn(2) {
		return release
	}
	w.broken = release
	return &machine.Break{Name: name, Token: token, Reason: "stuck"}
}

func (w *entryGenerator) level4Txn() machine.Op {
	o := w.randomTxnOp().(*machine.Txn)
	switch w.IntN(4) {
	case 0:
		put := &store.PutOp{Key: "queue/", Counter: []string{"counter", "k"}[w.IntN(2)], Numbered: !w.oneIn(3)}
		o.Txn = store.Txn{Success: []store.Op{{Put: put}}}
	case 1:
		o.Txn.Large = true
		for range store.MaxOps + 1 {
			o.Txn.Compares = append(o.Txn.Compares, store.Compare{Key: w.randomKey()})
		}
	case 2:
		return o.WithoutRanges()
	case 3:
		return o.WithScanLimit(1 + w.IntN(4))
	}
	return o
}

func (w *entryGenerator) level4Item() rbac.Item {
	switch w.IntN(3) {
	case 0:
		until := w.machine.Now() + sessions.Time(1+w.IntN(900))*sessions.Millisecond
		return &rbac.Grant{To: w.randomIdentity(), Role: "client", Within: w.randomNameRange(), Until: int64(until)}
	case 1:
		return &rbac.Issuer{
			Name:     []string{"k8s", "sso"}[w.IntN(2)],
			URL:      "https://issuer.example",
			Audience: []string{"conch", "app"}[w.IntN(2)],
			Claim:    "sub",
			Apart:    !w.oneIn(4),
			Login:    w.oneIn(2),
		}
	}
	q := &rbac.Quota{Of: "y/"}
	q.Each[rbac.OpenSessions], q.Each[rbac.HeldLocks] = uint64(1+w.IntN(3)), uint64(w.IntN(4))
	return q
}

// directoryOp draws a command of the cell directory, mostly for a cell and a replica that exist.
func (w *entryGenerator) directoryOp() machine.Op {
	var nodes []machine.Node
	for i := range 3 + w.IntN(3) {
		nodes = append(nodes, machine.Node{ID: uint64(i+1) << 20, Name: fmt.Sprint("n", i+1), Voter: i < 3})
	}
	nodes[2].ID += uint64(w.IntN(2)) // the node was replaced
	admin := machine.Key{ID: w.randomCredential(), Hash: [32]byte{byte(w.IntN(2))}}
	row, incarnation := &machine.CellRow{Number: 2, Name: "a"}, uint16(1)
	if cells := w.machine.Directory().Cells; len(cells) > 0 {
		row = cells[w.IntN(len(cells))]
		if seats := slices.Concat(row.Wanted, row.Leaving, row.Left); len(seats) > 0 {
			incarnation = seats[w.IntN(len(seats))].Incarnation
		}
	}
	o := &machine.ChangeCell{
		Name: row.Name, Number: row.Number, Nodes: nodes, At: w.request, Incarnation: incarnation, Administrator: admin,
		On: [][]string{nil, nil, {"n1"}, {"n2", "n3", "n4"}}[w.IntN(4)],
	}
	switch k := w.IntN(12); k {
	case 0:
		return &machine.NoteNodes{Nodes: nodes, At: w.request}
	case 1, 2, 3:
		return &machine.NoteSeat{Number: row.Number, Incarnation: incarnation, Gone: w.oneIn(2)}
	case 4:
		return &machine.Adopt{Number: w.machine.LastAdoption() + uint64(w.IntN(2)), Administrator: admin}
	case 5, 6, 7, 8:
		o.Change = machine.DeleteCell + machine.CellChange(k-5)
		return o
	}
	o.Change, o.Number, o.Name, o.Nonce = machine.CreateCell, 0, []string{"a", "b", "c"}[w.IntN(3)], uint64(w.IntN(20))
	o.QuotaBytes = uint64(w.IntN(2)) * machine.MinQuota
	if w.oneIn(4) {
		o.Backup, o.Above, o.Holder = 7, 1<<40, "n2"
	}
	return o
}

// level4Situations must all occur at level 4: see noteLevel4.
var level4Situations = []string{
	"cell change 1", "cell change 2", "cell change 3", "cell change 4", "cell change 5", "cell from a backup", "cell name reused",
	"replica left", "replica removed", "administrator adopted", "first state compared",
	"any-of claim granted", "any-of claim waits", "claim under a grant", "lock cached", "cached lock recalled", "token of a block released",
	"lock value set", "lock value inherited", "ended release", "ended release after a loss", "ended resignation",
	"transaction with a counter", "large transaction", "transaction with a digest", "transaction with a record limit",
	"grant with an expiry", "grant expired", "issuer apart", "issuer for logins", "quota for each identity",
	"wall time set back", "wall time set forward", "sequence reused",
}

// observed is the part of a state from whose changes noteState detects situations.
type observed struct {
	directory   *machine.Directory
	moved       int64
	adopted     uint64
	grantExpiry int64 // cluster time of the next one; 0: there is none
}

func observe(m *machine.Machine) observed {
	o := observed{directory: m.Directory(), moved: m.CorrectionMillis(), adopted: m.LastAdoption()}
	if at, ok := m.PermissionTable().NextEnd(); ok {
		o.grantExpiry = at
	}
	return o
}

// noteState counts the situations of level 4 that show in the state after an entry.
func (s situations) noteState(before observed, m *machine.Machine) {
	s.count("wall time set back", m.CorrectionMillis() < before.moved)
	s.count("wall time set forward", m.CorrectionMillis() > before.moved)
	s.count("administrator adopted", m.LastAdoption() > before.adopted)
	s.count("grant expired", before.grantExpiry != 0 && before.grantExpiry <= int64(m.Now()))
	for _, row := range m.Directory().Cells {
		old := before.directory.Find(row.Number)
		s.count("cell name reused", old == nil && row.Backup == 0 && row.Above != 0)
		s.count("replica left", old != nil && !row.Ended && len(row.Left) > len(old.Left))
		s.count("replica removed", old != nil && len(row.Left) < len(old.Left))
	}
}

// brokenPrefix begins the keys under which situations remembers the broken tokens of the current run.
const brokenPrefix = "broken token "

func (s situations) forgetTokens() {
	maps.DeleteFunc(s, func(key string, _ int) bool { return strings.HasPrefix(key, brokenPrefix) })
}

// noteLevel4 counts the situations of level 4 that show in the reply to a command.
func (s situations) noteLevel4(op machine.Op, reply machine.Reply) {
	s.count("sequence reused", reply.Code == machine.InvalidArgument && strings.Contains(reply.Message, "another request"))
	if reply.Code != machine.OK {
		return
	}
	switch o := op.(type) {
	case *machine.ChangeCell:
		s.count(fmt.Sprint("cell change ", o.Change), true)
		s.count("cell from a backup", o.Change == machine.CreateCell && o.Backup != 0)
	case *machine.Acquire:
		if c := reply.Claim; c != nil {
			s.count("any-of claim granted", o.Any && len(o.Items) > 1 && c.Granted)
			s.count("any-of claim waits", c.Any)
			s.count("claim under a grant", len(o.Under) > 0)
			s.count("lock cached", c.Cached)
			s.count("token of a block released", c.Predecessor.Used > 1)
			s.count("lock value inherited", c.Predecessor.Value != "")
		}
	case *machine.Proclaim:
		s.count("lock value set", o.OfLock)
	case *machine.Release:
		s.count("ended release", bool(o.Ended))
		s.count("ended release after a loss", bool(o.Ended) && s[fmt.Sprint(brokenPrefix, o.Token)] > 0)
	case *machine.Break:
		s.count(fmt.Sprint(brokenPrefix, o.Token), true)
	case *machine.Resign:
		s.count("ended resignation", bool(o.Ended))
	case *machine.Txn:
		s.count("transaction with a counter",
			slices.ContainsFunc(o.Txn.Success, func(op store.Op) bool { return op.Put != nil && op.Put.Counter != "" }))
		s.count("large transaction", o.Txn.Large && len(o.Txn.Compares) > store.MaxOps)
		s.count("transaction with a digest", o.Digest != 0)
		s.count("transaction with a record limit", o.Txn.ScanLimit != 0)
	case *machine.ChangeRights:
		for _, change := range o.Changes {
			switch item := change.Item.(type) {
			case *rbac.Grant:
				s.count("grant with an expiry", item.Until != 0)
			case *rbac.Issuer:
				s.count("issuer apart", item.Apart)
				s.count("issuer for logins", item.Login)
			case *rbac.Quota:
				s.count("quota for each identity", item.Each != rbac.Amounts{})
			}
		}
	}
}
