package service

import (
	"fmt"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// transactions run the transactions of clients. While one is applied, all others wait, on every node. So this node
// first reads, in steps, what it would read:
//
//   - One that writes nothing is answered with that, and is not in the log.
//   - One that reads much is carried out without its ranges. They are read afterwards, as they were within it.
//   - One that still takes long, because it deletes or compares much, waits for its turn on the leader.
type transactions struct{ *inspection }

// txnReading is the reading for a transaction.
type txnReading struct {
	ts   transactions
	c    *Call
	op   *machine.Txn
	then func(r *store.TxnReading) // what follows once all is read

	begin   func(m *machine.Machine) (*store.TxnReading, error)
	refusal func(err error) *api.Error
	store   *store.Store // that reading reads
	reading *store.TxnReading
}

// run runs a transaction. It calls propose with what is to be in the log, if anything is, and the work that this takes.
func (ts transactions) run(c *Call, op *machine.Txn, propose func(op *machine.Txn, work int)) {
	if op.Txn.Plain() && !op.Txn.ReadsOnly() {
		propose(op, 0)
		return
	}
	if err := (machine.Command{Op: op}).Check(); err != nil {
		ts.refuse(c, refusalOf(ts.machine(), &machine.Reply{Code: machine.InvalidArgument, Message: err.Error(), Cause: machine.CauseOf(err)}))
		return
	}
	r := &txnReading{ts: ts, c: c, op: op}
	r.begin = func(m *machine.Machine) (*store.TxnReading, error) { return m.ReadTxn(op), nil }
	r.refusal = func(err error) *api.Error {
		p := machine.RefuseTxn(err)
		return refusalOf(ts.machine(), &p)
	}
	if !op.Txn.ReadsOnly() {
		r.then = func(read *store.TxnReading) {
			ts.room(c, read.Returned(), func() { propose(cell.Lighten(op, read, ts.machine().Level()), read.Kept()) })
		}
		r.step(fewVisited)
		return
	}
	r.then = func(read *store.TxnReading) {
		ts.room(c, read.Returned(), func() { ts.answer(c, op, read.Result()) })
	}
	if op.Serializable && op.Session == 0 {
		r.step(fewVisited)
		return
	}
	ts.reads.then(c, func() {
		if op.Session != 0 && ts.machine().Sessions().Get(op.Session) == nil {
			ts.refuse(c, sessionNotFound(op.Session))
			return
		}
		r.step(fewVisited)
	})
}

// step goes on to read, and does so much work.
func (r *txnReading) step(most int) {
	m := r.ts.machine()
	var err error
	if r.store != m.Store() { // or the state of another node has replaced it
		r.store = m.Store()
		r.reading, err = r.begin(m)
	}
	done := false
	if err == nil {
		done, err = r.reading.Step(most)
	}
	switch {
	case err != nil:
		r.ts.refuse(r.c, r.refusal(err))
	case !done:
		r.ts.goOn(r.c, func() { r.step(MaxVisited) })
	default:
		r.c.took(r.reading.Work())
		r.then(r.reading)
	}
}

// reply answers a transaction that was carried out, and first reads the ranges that it was carried out without.
func (ts transactions) reply(c *Call, made *store.TxnResult) {
	op := c.request.(*machine.Txn)
	if made == nil || !op.Txn.Lacks(made) {
		ts.answer(c, op, made)
		return
	}
	r := &txnReading{ts: ts, c: c, op: op}
	r.begin = func(m *machine.Machine) (*store.TxnReading, error) { return m.Store().CompleteTxn(&op.Txn, made) }
	r.refusal = func(err error) *api.Error {
		e := readError(ts.machine().Store(), err)
		e.Definite = false
		e.Message = "the transaction took effect, but its read results are lost: " + e.Message
		return e
	}
	r.then = func(read *store.TxnReading) { ts.answer(c, op, read.Result()) }
	r.step(fewVisited)
}

// answer answers with the result of a transaction, in several steps if it is large.
func (ts transactions) answer(c *Call, op *machine.Txn, result *store.TxnResult) {
	w := &txnWriter{in: ts.inspection}
	r := &api.Response{Result: &api.Response_Txn{Txn: w.txn(&op.Txn, result)}}
	w.write(c, r)
}

// explainCounter completes the refusal of a counted put. A remembered one has only its key: the numbered one, which
// ends with ten digits, or the counter.
func explainCounter(e *api.Error, p *machine.Reply) {
	switch n := len(p.Key); {
	case n >= 10 && strings.Trim(p.Key[n-10:], "0123456789") == "":
		e.Cause = api.Cause_DUPLICATE_KEY
		e.Message = fmt.Sprintf("numbered key %q already exists: delete it, or set the counter to a higher number", p.Key)
	case n > 0 && p.Message == "":
		e.Message = fmt.Sprintf("counter %q: its value must be a decimal number that can be incremented", p.Key)
	}
}

// txnWriter encodes the result of a transaction: first all but its records, and these in steps.
type txnWriter struct {
	in    *inspection
	lists []recordList
}

// recordList is records that are still to be encoded.
type recordList struct {
	space   store.Space
	records []store.Record
	to      *[]*api.KeyValue
}

// write goes on to encode the records, and then answers.
func (w *txnWriter) write(c *Call, r *api.Response) {
	for encoded := 0; len(w.lists) > 0; w.lists = w.lists[1:] {
		for l := &w.lists[0]; len(l.records) > 0; l.records = l.records[1:] {
			if encoded >= MaxEncoded {
				w.in.goOn(c, func() { w.write(c, r) })
				return
			}
			kv := w.in.keyValue(l.space, l.records[0])
			*l.to = append(*l.to, kv)
			encoded += kv.SizeVT() + 8
		}
	}
	w.in.reply(c, r)
}

func (w *txnWriter) txn(t *store.Txn, result *store.TxnResult) *api.TxnResponse {
	if result == nil {
		return &api.TxnResponse{}
	}
	ops := t.Failure
	if result.Succeeded {
		ops = t.Success
	}
	r := &api.TxnResponse{Succeeded: result.Succeeded, Revision: result.Revision}
	for i := range result.Results {
		var op store.Op
		if i < len(ops) { // a retry may differ from the first request
			op = ops[i]
		}
		r.Results = append(r.Results, w.op(op, &result.Results[i]))
	}
	return r
}

func (w *txnWriter) op(op store.Op, x *store.OpResult) *api.OpResult {
	switch {
	case x.Range != nil:
		var space store.Space
		if op.Range != nil {
			space = op.Range.Space
		}
		r := &api.RangeResponse{More: x.Range.More, Count: x.Range.Count, Revision: x.Range.Revision}
		w.lists = append(w.lists, recordList{space, x.Range.Records, &r.Kvs})
		return &api.OpResult{Result: &api.OpResult_Range{Range: r}}
	case x.Put != nil:
		p := &api.PutResult{Key: []byte(x.Put.Key)}
		if x.Put.Prev.Exists() {
			p.Prev = keyValueOf(x.Put.Prev)
		}
		return &api.OpResult{Result: &api.OpResult_Put{Put: p}}
	case x.Delete != nil:
		d := &api.DeleteResult{Deleted: x.Delete.Deleted}
		w.lists = append(w.lists, recordList{store.Keys, x.Delete.Prevs, &d.Prevs})
		return &api.OpResult{Result: &api.OpResult_Delete{Delete: d}}
	case x.Txn != nil:
		var nested store.Txn
		if op.Txn != nil {
			nested = *op.Txn
		}
		return &api.OpResult{Result: &api.OpResult_Txn{Txn: w.txn(&nested, x.Txn)}}
	}
	return &api.OpResult{}
}
