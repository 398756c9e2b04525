package report

import (
	"bufio"
	"iter"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/conch-lock/conch/sdk"
)

// keyJSON is the JSON form of a key. A key or value that is not valid UTF-8 goes into the base64 field instead.
type keyJSON struct {
	Key            string        `json:"key"`
	KeyBase64      []byte        `json:"key_base64,omitempty"`
	Value          string        `json:"value"`
	ValueBase64    []byte        `json:"value_base64,omitempty"`
	CreateRevision uint64        `json:"create_revision"`
	ModRevision    uint64        `json:"mod_revision"`
	Version        uint64        `json:"version"`
	Session        sdk.SessionID `json:"session"`
}

func newKeyJSON(kv sdk.KeyValue) keyJSON {
	k := keyJSON{
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Session: kv.Session,
	}
	if utf8.ValidString(kv.Key) {
		k.Key = kv.Key
	} else {
		k.KeyBase64 = []byte(kv.Key)
	}
	if utf8.Valid(kv.Value) {
		k.Value = string(kv.Value)
	} else {
		k.ValueBase64 = kv.Value
	}
	return k
}

func optionalKeyJSON(kv *sdk.KeyValue) *keyJSON {
	if kv == nil {
		return nil
	}
	k := newKeyJSON(*kv)
	return &k
}

// Value prints the value of one key. Text output is the raw bytes, with a newline added if the value lacks one.
func (p *Printer) Value(kv sdk.KeyValue) error {
	if p.JSON {
		return p.WriteJSON(newKeyJSON(kv))
	}
	out := kv.Value
	if len(out) == 0 || out[len(out)-1] != '\n' {
		out = append(out[:len(out):len(out)], '\n')
	}
	_, err := p.Out.Write(out)
	return err
}

// Keys prints the keys of a range, without values if keysOnly is set. If the list is limited, the first page must carry the
// total count.
func (p *Printer) Keys(pages iter.Seq2[sdk.RangeResult, error], keysOnly bool) error {
	keys, names := newJSONList(p.Out, "keys"), bufio.NewWriter(p.Out)
	rows := newTable("", []string{"KEY", "REVISION", "VERSION", "SESSION", "VALUE"})
	listed, more, count, revision := uint64(0), false, uint64(0), uint64(0)
	for page, err := range pages {
		if err != nil {
			return err
		}
		if revision == 0 {
			count, revision = page.Count, page.Revision
		}
		listed, more = listed+uint64(len(page.KVs)), page.More
		switch {
		case p.JSON:
			err = writeJSONPage(keys, page.KVs, func(kv sdk.KeyValue) any { return newKeyJSON(kv) })
		case keysOnly:
			for _, kv := range page.KVs {
				_, _ = names.WriteString(Escape(kv.Key) + "\n") // Flush returns the error
			}
			err = names.Flush()
		default:
			for _, kv := range page.KVs {
				rows.add(keyRow(kv))
			}
		}
		if err != nil {
			return err
		}
	}
	count = max(count, listed)
	switch {
	case p.JSON:
		return keys.end(struct {
			More     bool   `json:"more"`
			Count    uint64 `json:"count"`
			Revision uint64 `json:"revision"`
		}{more, count, revision})
	case keysOnly:
		return nil
	case listed == 0:
		return p.Line("no keys")
	}
	if err := rows.write(p.Out); err != nil || !more {
		return err
	}
	return p.Line("%d of %d keys", listed, count)
}

func keyRow(kv sdk.KeyValue) []string {
	session := ""
	if kv.Session != 0 {
		session = kv.Session.String()
	}
	return []string{
		Escape(kv.Key), strconv.FormatUint(kv.ModRevision, 10), strconv.FormatUint(kv.Version, 10), session,
		truncate(Escape(string(kv.Value)), maxLabelColumnWidth),
	}
}

// OnePage returns an iterator that yields a single page.
func OnePage[P any](page P) iter.Seq2[P, error] {
	return func(yield func(P, error) bool) { yield(page, nil) }
}

// KeyCount prints the number of keys in a range.
func (p *Printer) KeyCount(r sdk.RangeResult) error {
	if p.JSON {
		return p.WriteJSON(struct {
			Count    uint64 `json:"count"`
			Revision uint64 `json:"revision"`
		}{r.Count, r.Revision})
	}
	return p.Line("%d", r.Count)
}

// KeyEvent is one change of a key.
type KeyEvent struct {
	Deleted  bool
	KV       sdk.KeyValue
	Prev     *sdk.KeyValue // the previous version, or nil if it is unknown
	Revision uint64
	Time     time.Time // zero if the time of the change is unknown
}

// KeyEvent prints one change of a key as a line.
func (p *Printer) KeyEvent(e KeyEvent) error {
	event := "put"
	if e.Deleted {
		event = "delete"
	}
	if p.JSON {
		return p.WriteJSON(struct {
			Event    string    `json:"event"`
			Revision uint64    `json:"revision"`
			Time     time.Time `json:"time,omitzero"`
			keyJSON
			Prev *keyJSON `json:"prev,omitempty"`
		}{event, e.Revision, e.Time.UTC(), newKeyJSON(e.KV), optionalKeyJSON(e.Prev)})
	}
	text := ""
	if !e.Deleted {
		text = " = " + Escape(string(e.KV.Value))
	}
	if e.Prev != nil {
		text += ", before " + Escape(string(e.Prev.Value))
	}
	if clock := p.FormatTime(e.Time); clock != "" {
		return p.Line("%s  %d  %s %s%s", clock, e.Revision, event, Escape(e.KV.Key), text)
	}
	return p.Line("%d  %s %s%s", e.Revision, event, Escape(e.KV.Key), text)
}

// Txn prints whether a transaction's conditions held, and the result of each operation.
func (p *Printer) Txn(r sdk.TxnResult) error {
	type result struct {
		Put     bool      `json:"put,omitempty"`
		Deleted *uint64   `json:"deleted,omitempty"`
		Keys    []keyJSON `json:"keys,omitempty"`
	}
	results := make([]result, 0, len(r.Results))
	for _, x := range r.Results {
		var out result
		switch {
		case x.Put != nil:
			out.Put = true
		case x.Delete != nil:
			out.Deleted = &x.Delete.Deleted
		case x.Range != nil:
			out.Keys = make([]keyJSON, 0, len(x.Range.KVs))
			for _, kv := range x.Range.KVs {
				out.Keys = append(out.Keys, newKeyJSON(kv))
			}
		}
		results = append(results, out)
	}
	if p.JSON {
		return p.WriteJSON(struct {
			Succeeded bool     `json:"succeeded"`
			Results   []result `json:"results"`
			Revision  uint64   `json:"revision"`
		}{r.Succeeded, results, r.Revision})
	}
	outcome := "succeeded"
	if !r.Succeeded {
		outcome = "a condition did not hold"
	}
	if err := p.Line("%s, revision %d", outcome, r.Revision); err != nil {
		return err
	}
	for _, x := range r.Results {
		switch {
		case x.Put != nil:
			if err := p.Line("put"); err != nil {
				return err
			}
		case x.Delete != nil:
			if err := p.Line("deleted %d", x.Delete.Deleted); err != nil {
				return err
			}
		case x.Range != nil:
			if err := p.Keys(OnePage(*x.Range), false); err != nil {
				return err
			}
		}
	}
	return nil
}
