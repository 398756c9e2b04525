package machine

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// audit lists who interfered with others or changed the cell. Each event is written in the step of its effect, to a row of its
// own, and some are dropped when there are too many: see [auditShare]. Compaction does not touch them.
type audit struct {
	*shared
	events auditRows
	shares *auditShare  // of the same events
	asker  *Asker       // of the command that is being applied
	added  []AuditEvent // by that command
	backed int64        // wall time of the newest finished backup in the rows, in milliseconds; 0: none
}

// Bounds of the rows, with Limits.Audit.
const (
	auditPart     = 32 // they fill a 32nd of the quota at most
	maxAuditBytes = 32 << 20
	maxAuditName  = 1 << 10 // bytes of a name; longer ones are cut
)

// Action is what was done.
type Action string

// The actions, as the audit spells them.
const (
	ActionBreak     Action = "break"     // a lock or leadership
	ActionEnd       Action = "end"       // a session
	ActionTransfer  Action = "transfer"  // a leadership
	ActionDelete    Action = "delete"    // a range of keys
	ActionConfigure Action = "configure" // the settings of the cell
	ActionAdd       Action = "add"       // a member
	ActionPromote   Action = "promote"
	ActionReplace   Action = "replace"
	ActionRemove    Action = "remove" // a member, or a record of the rights
	ActionSet       Action = "set"    // a record of the rights, or their mode
	ActionReset     Action = "reset"  // the administrator
	ActionLogin     Action = "login"  // as an administrator
	ActionRead      Action = "read"   // the whole state, as a backup
	ActionRestore   Action = "restore"
	ActionCreate    Action = "create" // a cell
	ActionMove      Action = "move"
)

// Outcome is the result of an action. Some actions take time, and have an event when they begin.
type Outcome string

// The outcomes.
const (
	Done   Outcome = "done"
	Begun  Outcome = "begun"
	Failed Outcome = "failed" // or the result is not known
)

// AuditEvent is an entry of the audit.
type AuditEvent struct {
	Number   uint64 // 1 for the first event of the cell, and so on
	Revision uint64 // of the cell after it
	Millis   int64  // wall time
	Asker
	By string // the operator, as the client states it

	Action  Action
	Kind    rights.Kind
	Name    string
	Owner   string      // the identity that it belonged to
	Session sessions.ID // the session that had it
	Token   locks.Token // the token of that session's grant
	Count   uint64      // keys that were deleted
	Reason  string
	Outcome Outcome
}

// code codes the row of the event. Revision and Number are its key.
func (e *AuditEvent) code(c record.Codec) record.Codec {
	record.Int(&c, &e.Millis)
	c = e.Asker.code(c)
	record.String(&c, &e.By)
	record.String(&c, &e.Action)
	record.Byte(&c, &e.Kind)
	record.String(&c, &e.Name, &e.Owner)
	record.Uint(&c, &e.Session)
	record.Uint(&c, &e.Token)
	record.Uint(&c, &e.Count)
	record.String(&c, &e.Reason)
	record.String(&c, &e.Outcome)
	return c
}

func readAuditEvent(key, row string) (e AuditEvent, err error) {
	if len(key) != 16 {
		return e, fmt.Errorf("the key of an event in the audit has %d bytes", len(key))
	}
	r := record.NewReader([]byte(row))
	e.Revision, e.Number = binary.BigEndian.Uint64([]byte(key)), binary.BigEndian.Uint64([]byte(key[8:]))
	e.code(record.Decoder(r))
	return e, r.Done()
}

// auditRows counts the rows of the audit. Their keys are a revision and the number of an event.
type auditRows struct {
	n      int
	bytes  int64  // as store.Store.Bytes counts them
	newest uint64 // number of the newest event; dropped events keep theirs
}

func (k *auditRows) count(row, sign int) {
	k.n += sign
	k.bytes += int64(sign) * auditBytes(row)
}

func auditBytes(row int) int64 { return 96 + 2 + 16 + int64(row) }

// AuditKey returns the place before the first event at a revision, for Audit.
func AuditKey(revision uint64) string { return string(auditKey(revision, 0)) }

func auditKey(revision, number uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), revision), number)
}

// add adds an event to the audit, from level 3 on. The reply to the command has it in any case, so that the node can log it.
func (a *audit) add(e AuditEvent) {
	e.Revision, e.Millis = a.store.Revision(), a.millis
	if a.asker != nil {
		e.Asker = *a.asker
	}
	if len(e.Name) > maxAuditName {
		e.Name = strings.ToValidUTF8(e.Name[:maxAuditName], "") + "…"
	}
	if e.Outcome == "" {
		e.Outcome = Done
	}
	if a.level >= 3 {
		a.events.newest++
		e.Number = a.events.newest
		a.row = e.code(record.Encoder(a.row[:0])).Encoded()
		a.tx.Set(tableAudit, auditKey(e.Revision, e.Number), a.row)
		a.events.count(len(a.row), 1)
		a.shares.add(&e, auditBytes(len(a.row)))
		a.noteBackup(&e)
		a.trim()
	}
	a.added = append(a.added, e)
}

// interfered adds an event for a grant or leadership that an operator ended.
func (a *audit) interfered(did Action, k rights.Kind, n locks.Name, id sessions.ID, token locks.Token, reason, by string) {
	owner := ""
	if s := a.sessions.Get(id); s != nil {
		owner = s.Owner()
	}
	a.add(AuditEvent{Action: did, Kind: k, Name: string(n), Owner: owner, Session: id, Token: token, Reason: reason, By: by})
}

// deleted adds one event for all ranges of keys that a transaction has deleted.
func (a *audit) deleted(t *store.Txn, result *store.TxnResult) {
	if !clears(t.Success, t.Failure) {
		return
	}
	names, count := "", uint64(0)
	eachResult(t, result, func(op *store.Op, x *store.OpResult) {
		if op.Delete == nil || op.Delete.End == "" || x.Delete.Deleted == 0 {
			return
		}
		if count += x.Delete.Deleted; names != "" {
			names += ", "
		}
		if len(names) <= maxAuditName {
			names += rights.OfKeys(op.Delete.Key, op.Delete.End).String()
		}
	})
	if count > 0 {
		a.add(AuditEvent{Action: ActionDelete, Kind: rights.Keys, Name: names, Count: count})
	}
}

// rightsChanged adds a change of the rights; was is the table before it.
func (a *audit) rightsChanged(was *rights.Table, c rights.Change) {
	e := AuditEvent{Action: ActionSet, Kind: rights.Identities}
	if c.Remove {
		e.Action = ActionRemove
	}
	e.Name, e.Owner = c.About()
	if x, ok := c.Item.(*rights.Credential); ok && c.Remove { // the change names only its id
		if x := was.Credential(x.ID); x != nil {
			e.Owner = x.Identity
		}
	}
	a.add(e)
}

// eachResult calls f with the operations of a transaction that were carried out.
func eachResult(t *store.Txn, result *store.TxnResult, f func(*store.Op, *store.OpResult)) {
	ops := t.Failure
	if result.Succeeded {
		ops = t.Success
	}
	for i := range ops {
		if f(&ops[i], &result.Results[i]); ops[i].Txn != nil {
			eachResult(ops[i].Txn, result.Results[i].Txn, f)
		}
	}
}

// trim drops events while there are too many, but never the newest one, whose number the next one follows.
func (a *audit) trim() {
	most := int64(maxAuditBytes)
	if quota := a.store.Settings().QuotaBytes; quota > 0 {
		most = min(most, quota/auditPart)
	}
	for a.events.n > 1 && (a.events.n > a.limits.Audit || a.events.bytes > most) {
		key := a.surplus()
		row, _ := a.store.Row(tableAudit, []byte(key))
		e := mustAuditEvent(key, row)
		a.events.count(len(row), -1)
		a.shares.drop(&e, auditBytes(len(row)))
		a.tx.Unset(tableAudit, []byte(key))
	}
}

// surplus is the key of the event to be dropped next. Below level 4 that is the oldest one.
func (a *audit) surplus() (key string) {
	if a.level >= 4 {
		if first := a.shares.first(); first.number != a.events.newest {
			return string(auditKey(first.revision, first.number))
		}
	}
	a.store.Rows(tableAudit, nil, func(oldest, _ string) bool {
		key = oldest
		return false
	})
	return key
}

func mustAuditEvent(key, row string) AuditEvent {
	e, err := readAuditEvent(key, row)
	if err != nil {
		panic("machine: " + err.Error()) // it was checked when it was loaded
	}
	return e
}

// Audit calls f with the events after a place, which is [AuditKey] or the key of an event, until it returns false.
func (a *audit) Audit(after string, f func(key string, e *AuditEvent) bool) {
	a.store.Rows(tableAudit, []byte(after), func(key, row string) bool {
		if key == after {
			return true
		}
		e := mustAuditEvent(key, row)
		return f(key, &e)
	})
}

// Audited is the number of the newest event.
func (a *audit) Audited() uint64 { return a.events.newest }

// count counts the events, and checks them. It calls f with each, and the length of its row.
func (a *audit) count(f func(e *AuditEvent, row int)) (k auditRows, err error) {
	a.store.Rows(tableAudit, nil, func(key, row string) bool {
		var e AuditEvent
		e, err = readAuditEvent(key, row)
		if err == nil && e.Number <= k.newest {
			err = fmt.Errorf("event %d follows event %d in the audit", e.Number, k.newest)
		}
		if err != nil {
			return false
		}
		k.count(len(row), 1)
		k.newest = e.Number
		f(&e, len(row))
		return true
	})
	return k, err
}

func (a *audit) rebuild() (err error) {
	a.shares, a.backed = &auditShare{}, 0
	a.events, err = a.count(func(e *AuditEvent, row int) {
		a.shares.add(e, auditBytes(row))
		a.noteBackup(e)
	})
	return err
}

func (a *audit) noteBackup(e *AuditEvent) {
	if e.Action == ActionRead && e.Kind == rights.Snapshots && e.Outcome == Done {
		a.backed = e.Millis
	}
}

// LastBackup is when a client last had a whole backup, in Unix milliseconds; 0: that is not known.
func (a *audit) LastBackup() int64 { return a.backed }

// check verifies that the events are as many as counted, and in the right shares.
func (a *audit) check() error {
	seen, wrong := map[*auditShare]int{}, uint64(0)
	k, err := a.count(func(e *AuditEvent, _ int) {
		share := a.shares.find(e)
		if i := seen[share]; share == nil || i >= len(share.events) || share.events[i].number != e.Number {
			wrong = e.Number
		}
		seen[share]++
	})
	switch {
	case err != nil:
		return err
	case k != a.events || k.bytes != a.shares.bytes:
		return fmt.Errorf("%+v events in the audit, %+v counted, shares of %d bytes", k, a.events, a.shares.bytes)
	case wrong != 0:
		return fmt.Errorf("event %d is not in the share of its sender", wrong)
	}
	return nil
}

// Attest adds an event to the audit for what a node does outside the log.
type Attest struct {
	repeatable
	Action  Action
	Kind    rights.Kind
	Name    string
	Reason  string
	Outcome Outcome
}

// Access implements [Op].
func (*Attest) Access() Access { return toAdminister() }

func (*Attest) kind() byte    { return kindAttest }
func (*Attest) level() Level  { return 3 }
func (*Attest) audited() bool { return true }

func (o *Attest) code(c record.Codec) record.Codec {
	record.String(&c, &o.Action)
	record.Byte(&c, &o.Kind)
	record.String(&c, &o.Name, &o.Reason)
	record.String(&c, &o.Outcome)
	return c
}

func (o *Attest) check() error {
	if len(o.Action) > 32 || len(o.Outcome) > 32 || len(o.Name) > maxAuditName || !utf8.ValidString(string(o.Action)+string(o.Outcome)+o.Name) {
		return fmt.Errorf("an event with an action of %d bytes, an outcome of %d and a name of %d: at most 32, 32 and %d bytes of UTF-8 are allowed",
			len(o.Action), len(o.Outcome), len(o.Name), maxAuditName)
	}
	return checkReason(o.Reason, "")
}

func (o *Attest) apply(m *Machine) Reply {
	m.audit.add(AuditEvent{Action: o.Action, Kind: o.Kind, Name: o.Name, Reason: o.Reason, Outcome: o.Outcome})
	return Reply{}
}
