package store

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestStoreMatchesGoldenScripts runs testdata/*.txt. Each directive that writes creates its own revision, and arguments of the form
// name=value set fields. Run with -rewrite to replace the expected output with the actual output.
func TestStoreMatchesGoldenScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		if strings.Contains(path, "fuzz") {
			return
		}
		s := &script{store: New(testOptions), millis: 1000}
		defer func() { s.store.Close() }()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			out := s.runDirective(d)
			if err := s.store.Check(); err != nil {
				t.Fatalf("%s: %v", d.Pos, err)
			}
			return out
		})
	})
}

type script struct {
	store        *Store
	snapshot     *Snapshot
	snapshotData []byte
	millis       int64
}

// writeRevision runs fn as the only revision of a new batch.
func (s *script) writeRevision(fn func(*Tx) string) string {
	tx := s.store.Begin()
	s.millis++
	tx.BeginRevision(s.millis)
	out := fn(tx)
	rev, wrote := tx.EndRevision()
	tx.Commit()
	for i := range tx.Events() {
		out += formatEvent(&tx.Events()[i]) + "\n"
	}
	if wrote {
		return out + fmt.Sprintf("revision %d\n", rev)
	}
	return out + "nothing written\n"
}

func (s *script) runDirective(d *datadriven.TestData) string {
	a := directiveArguments(d)
	switch d.Cmd {
	case "put":
		return s.writeRevision(func(tx *Tx) string {
			_, err := tx.Put(a.space(), a.text("key"), []byte(a.text("value")), a.number("session"))
			return formatError(err)
		})
	case "delete":
		return s.writeRevision(func(tx *Tx) string {
			return fmt.Sprintf("deleted %d\n", len(tx.DeleteRange(a.space(), a.text("key"), a.text("end"))))
		})
	case "fill": // n puts, each in its own revision
		for i := range a.number("n") {
			s.writeRevision(func(tx *Tx) string {
				_, err := tx.Put(a.space(), a.text("key")+strconv.Itoa(int(i%10)), []byte(a.text("value")), 0)
				return formatError(err)
			})
		}
		return s.formatStatus()
	case "get":
		r, ok := s.store.Get(a.space(), a.text("key"))
		if !ok {
			return "none\n"
		}
		return formatRecord(r) + "\n"
	case "range":
		r, err := s.store.Range(a.query())
		return formatError(err) + formatRange(&r)
	case "txn":
		return s.writeRevision(func(tx *Tx) string {
			txn := parseTxn(d.Input)
			txn.Held = isHeldInTest
			txn.Alive = func(session uint64) bool { return session < 100 }
			r, err := tx.Txn(*txn)
			if err != nil {
				return formatError(err)
			}
			return formatTxnResult(r, "")
		})
	case "since":
		events, next, err := s.store.Since(a.number("from"), int(a.numberOr("events", 1000)), int(a.numberOr("bytes", 1<<20)))
		out := formatError(err)
		for i := range events {
			out += formatEvent(&events[i]) + "\n"
		}
		return out + fmt.Sprintf("next %d\n", next)
	case "compact":
		tx := s.store.Begin()
		defer tx.Commit()
		return formatError(tx.Compact(a.number("revision"))) + s.formatStatus()
	case "compactall":
		tx := s.store.Begin()
		defer tx.Commit()
		tx.CompactAll()
		return s.formatStatus()
	case "autocompact":
		tx := s.store.Begin()
		defer tx.Commit()
		s.millis += int64(a.number("millis"))
		tx.AutoCompact(s.millis)
		return s.formatStatus()
	case "set":
		tx := s.store.Begin()
		tx.Set(Table(a.text("table")[0]), []byte(a.text("key")), []byte(a.text("value")))
		tx.Commit()
		return ""
	case "unset":
		tx := s.store.Begin()
		defer tx.Commit()
		return fmt.Sprintln(tx.Unset(Table(a.text("table")[0]), []byte(a.text("key"))))
	case "rows":
		var out string
		s.store.Rows(Table(a.text("table")[0]), []byte(a.text("key")), func(key, value string) bool {
			out += fmt.Sprintf("%s: %s\n", key, value)
			return true
		})
		return out
	case "owned":
		return fmt.Sprintf("%q\n", s.store.Owned(a.number("session"), 100))
	case "status":
		return s.formatStatus()
	case "snapshot":
		s.snapshot, s.snapshotData = s.store.Snapshot(), nil
		return ""
	case "restore": // finishes the snapshot and continues with a store restored from the snapshot
		for done := false; !done; {
			var piece []byte
			piece, done = s.snapshot.Next(nil)
			s.snapshotData = append(s.snapshotData, piece...)
		}
		s.snapshot.Close()
		r, err := Restore(testOptions, bytes.NewReader(s.snapshotData))
		if err != nil {
			return formatError(err)
		}
		s.store.Close()
		s.store = r
		return s.formatStatus()
	}
	return "unknown directive\n"
}

func (s *script) formatStatus() string {
	return fmt.Sprintf("revision %d, compacted %d, %d bytes, full %v, %d keys, %d locks\n",
		s.store.Revision(), s.store.Compacted(), s.store.Bytes(), s.store.Full(), s.store.Len(Keys), s.store.Len(Locks))
}

func formatError(err error) string {
	if err == nil {
		return ""
	}
	return "error: " + err.Error() + "\n"
}

func formatRecord(r Record) string {
	if !r.Exists() {
		return "none"
	}
	return fmt.Sprintf("%.20s=%.20q create %d mod %d version %d session %d", r.Key, r.Value, r.Create, r.Mod, r.Version, r.Session)
}

func formatEvent(e *Event) string {
	if e.Deleted {
		return fmt.Sprintf("  delete %s %.20s at %d, %d ms; was %s", e.Space, e.Record.Key, e.Revision(), e.Millis, formatRecord(e.Prev))
	}
	return fmt.Sprintf("  put %s %s, %d ms; was %s", e.Space, formatRecord(e.Record), e.Millis, formatRecord(e.Prev))
}

func formatRange(r *RangeResult) string {
	out := fmt.Sprintf("count %d more %v at %d\n", r.Count, r.More, r.Revision)
	for _, one := range r.Records {
		out += "  " + formatRecord(one) + "\n"
	}
	return out
}

func formatTxnResult(r TxnResult, indent string) string {
	out := fmt.Sprintf("%ssucceeded %v\n", indent, r.Succeeded)
	for _, o := range r.Results {
		switch {
		case o.Range != nil:
			out += indent + "range: " + formatRange(o.Range)
		case o.Put != nil:
			out += indent + "put: was " + formatRecord(o.Put.Prev) + "\n"
		case o.Delete != nil:
			out += fmt.Sprintf("%sdelete: %d, %d told\n", indent, o.Delete.Deleted, len(o.Delete.Prevs))
		case o.Txn != nil:
			out += formatTxnResult(*o.Txn, indent+"  ")
		}
	}
	return out
}

// arguments holds the arguments of a directive, or of one line of a transaction.
type arguments map[string]string

func directiveArguments(d *datadriven.TestData) arguments {
	a := arguments{}
	for _, arg := range d.CmdArgs {
		a[arg.Key] = strings.Join(arg.Vals, ",")
	}
	return a
}

// text returns the value of an argument. "zero" stands for a zero byte, and *n for a text of n bytes.
func (a arguments) text(name string) string {
	s := a[name]
	if s == "zero" {
		return Everything
	}
	if n, ok := strings.CutPrefix(s, "*"); ok {
		size, _ := strconv.Atoi(n)
		return strings.Repeat("x", size)
	}
	return s
}

func (a arguments) number(name string) uint64 { return a.numberOr(name, 0) }

func (a arguments) numberOr(name string, other uint64) uint64 {
	n, err := strconv.ParseUint(a[name], 10, 64)
	if err != nil {
		return other
	}
	return n
}

func (a arguments) has(name string) bool {
	_, ok := a[name]
	return ok
}

func (a arguments) space() Space {
	switch a["space"] {
	case "locks":
		return Locks
	case "elections":
		return Elections
	case "", "keys":
		return Keys
	}
	return Space(9)
}

func (a arguments) query() Query {
	order := map[string]Order{"version": ByVersion, "create": ByCreate, "mod": ByMod, "value": ByValue, "none": 9}
	return Query{
		Space: a.space(), Key: a.text("key"), End: a.text("end"), Revision: a.number("revision"), Limit: a.number("limit"),
		KeysOnly: a.has("keys-only"), CountOnly: a.has("count-only"), NoCount: a.has("no-count"),
		Order: order[a["order"]], Descending: a.has("descending"),
		MinMod: a.number("min-mod"), MaxMod: a.number("max-mod"),
		MinCreate: a.number("min-create"), MaxCreate: a.number("max-create"),
	}
}

// parseTxn parses a transaction. A line starts with "if" for a compare, or with "then" or "else" for an operation. The
// lines "txn" and "end" enclose a nested transaction.
func parseTxn(input string) *Txn {
	p := &txnParser{lines: strings.Split(strings.TrimSpace(input), "\n")}
	return p.parseBlock()
}

type txnParser struct{ lines []string }

func (p *txnParser) parseBlock() *Txn {
	txn := &Txn{}
	for len(p.lines) > 0 {
		words := strings.Fields(p.lines[0])
		p.lines = p.lines[1:]
		if len(words) == 0 {
			continue
		}
		if words[0] == "end" {
			break
		}
		if words[0] == "if" {
			txn.Compares = append(txn.Compares, parseCompare(words[1:]))
			continue
		}
		branch := &txn.Success
		if words[0] == "else" {
			branch = &txn.Failure
		}
		a := parseArguments(words[2:])
		var op Op
		switch words[1] {
		case "put":
			op.Put = &PutOp{
				Key: a.text("key"), Value: []byte(a.text("value")), Session: a.number("session"),
				Prev: a.has("prev"), KeepValue: a.has("keep-value"), KeepSession: a.has("keep-session"),
			}
		case "delete":
			op.Delete = &DeleteOp{Key: a.text("key"), End: a.text("end"), Prev: a.has("prev")}
		case "range":
			q := a.query()
			op.Range = &q
		case "txn":
			op.Txn = p.parseBlock()
		}
		*branch = append(*branch, op)
		for range a.number("times") {
			*branch = append(*branch, op)
		}
	}
	return txn
}

func parseArguments(words []string) arguments {
	a := arguments{}
	for _, w := range words {
		name, value, _ := strings.Cut(w, "=")
		a[name] = value
	}
	return a
}

// parseCompare reads "value|version|create|mod|session|held =|>|<|!= key=… …".
func parseCompare(words []string) Compare {
	targets := map[string]Target{
		"value": TargetValue, "version": TargetVersion, "create": TargetCreate,
		"mod": TargetMod, "session": TargetSession, "held": TargetHeldLock, "nothing": 99,
	}
	relation := map[string]Relation{"=": Equal, ">": Greater, "<": Less, "!=": NotEqual}
	a := parseArguments(words[2:])
	return Compare{
		Target: targets[words[0]], Relation: relation[words[1]], Key: a.text("key"), End: a.text("end"),
		Value: a.text("value"), Number: a.number("number"),
	}
}
