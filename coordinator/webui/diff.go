package webui

import (
	"encoding/json"
	"fmt"
	"slices"
)

// frame is the data that a tab shows at one moment.
type frame struct {
	now      int64 // Unix milliseconds
	revision uint64
	objects  map[string]any
	tables   map[string]*table
}

// table is the visible range of rows of a list.
type table struct {
	total    int // number of rows in the whole list
	firstRow int // index of the first visible row
	keys     []string
	rows     []any
}

func (t *table) add(key string, row any) {
	t.keys = append(t.keys, key)
	t.rows = append(t.rows, row)
}

// clientState records the data that a tab has already received.
type clientState struct {
	objects map[string]string // the JSON of each object, by name
	tables  map[string]*sentTable
}

type sentTable struct {
	total, first int
	keys         []string
	rows         map[string]string
}

// event is one update of the stream. It contains only changed data, which the browser merges into its state.
type event struct {
	Now      int64                      `json:"now"`
	Revision jsonID                     `json:"revision"`
	Facts    map[string]json.RawMessage `json:"facts,omitempty"`
	Tables   map[string]*tableEvent     `json:"tables,omitempty"`
}

type tableEvent struct {
	Total int                        `json:"total"`
	First int                        `json:"first"`
	Keys  []string                   `json:"keys"`           // the keys of all rows in order; null if unchanged
	Rows  map[string]json.RawMessage `json:"rows,omitempty"` // new and changed rows, by key
}

// diff returns the difference between a frame and the data that the tab has, and records the frame as sent. changed is false if
// nothing differs.
func (s *clientState) diff(p *frame) (e event, changed bool, err error) {
	if s.objects == nil {
		s.objects, s.tables = map[string]string{}, map[string]*sentTable{}
	}
	e = event{Now: p.now, Revision: jsonID(p.revision), Facts: map[string]json.RawMessage{}, Tables: map[string]*tableEvent{}}
	for name, fact := range p.objects {
		text, err := json.Marshal(fact)
		if err != nil {
			return e, false, fmt.Errorf("cannot encode %s: %w", name, err)
		}
		if s.objects[name] != string(text) {
			s.objects[name], e.Facts[name] = string(text), text
		}
	}
	for name, t := range p.tables {
		had := s.tables[name]
		next, changes, err := had.diff(t)
		if err != nil {
			return e, false, fmt.Errorf("cannot encode %s: %w", name, err)
		}
		s.tables[name] = next
		if changes != nil {
			e.Tables[name] = changes
		}
	}
	return e, len(e.Facts)+len(e.Tables) > 0, nil
}

// diff returns the new record of a table, and the update to send. The update is nil if nothing differs.
func (s *sentTable) diff(t *table) (*sentTable, *tableEvent, error) {
	known := s != nil
	if !known {
		s = &sentTable{}
	}
	e := &tableEvent{Total: t.total, First: t.firstRow, Rows: map[string]json.RawMessage{}}
	next := &sentTable{total: t.total, first: t.firstRow, keys: t.keys, rows: make(map[string]string, len(t.keys))}
	for i, key := range t.keys {
		text, err := json.Marshal(t.rows[i])
		if err != nil {
			return nil, nil, err
		}
		next.rows[key] = string(text)
		if s.rows[key] != string(text) {
			e.Rows[key] = text
		}
	}
	same := known && slices.Equal(s.keys, t.keys)
	if !same {
		e.Keys = append([]string{}, t.keys...)
	}
	if same && len(e.Rows) == 0 && s.total == t.total && s.first == t.firstRow {
		return next, nil, nil
	}
	return next, e, nil
}
