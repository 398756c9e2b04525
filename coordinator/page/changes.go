package page

import (
	"encoding/json"
	"fmt"
	"slices"
)

// picture is what a tab shows at a moment.
type picture struct {
	now      int64 // Unix milliseconds
	revision uint64
	facts    map[string]any
	tables   map[string]*table
}

// table is a list, or the part of it that is on the screen.
type table struct {
	total int // rows of the whole list
	first int // the place of the first row
	keys  []string
	rows  []any
}

func (t *table) add(key string, row any) {
	t.keys = append(t.keys, key)
	t.rows = append(t.rows, row)
}

// sent is what a tab has.
type sent struct {
	facts  map[string]string // their JSON
	tables map[string]*sentTable
}

type sentTable struct {
	total, first int
	keys         []string
	rows         map[string]string
}

// event is what the browser gets: what has changed. It merges that into what it has.
type event struct {
	Now      int64                      `json:"now"`
	Revision id                         `json:"revision"`
	Facts    map[string]json.RawMessage `json:"facts,omitempty"`
	Tables   map[string]*tableEvent     `json:"tables,omitempty"`
}

type tableEvent struct {
	Total int                        `json:"total"`
	First int                        `json:"first"`
	Keys  []string                   `json:"keys"`           // of all rows in their order; null: as before
	Rows  map[string]json.RawMessage `json:"rows,omitempty"` // that are new or have changed
}

// changes returns what differs between a picture and what the tab has, and notes that it was sent.
// changed is false if nothing does.
func (s *sent) changes(p *picture) (e event, changed bool, err error) {
	if s.facts == nil {
		s.facts, s.tables = map[string]string{}, map[string]*sentTable{}
	}
	e = event{Now: p.now, Revision: id(p.revision), Facts: map[string]json.RawMessage{}, Tables: map[string]*tableEvent{}}
	for name, fact := range p.facts {
		text, err := json.Marshal(fact)
		if err != nil {
			return e, false, fmt.Errorf("cannot encode %s: %w", name, err)
		}
		if s.facts[name] != string(text) {
			s.facts[name], e.Facts[name] = string(text), text
		}
	}
	for name, t := range p.tables {
		had := s.tables[name]
		next, changes, err := had.changes(t)
		if err != nil {
			return e, false, fmt.Errorf("cannot encode %s: %w", name, err)
		}
		if s.tables[name] = next; changes != nil {
			e.Tables[name] = changes
		}
	}
	return e, len(e.Facts)+len(e.Tables) > 0, nil
}

// changes is the same for a table; nil if nothing differs.
func (s *sentTable) changes(t *table) (*sentTable, *tableEvent, error) {
	known := s != nil
	if !known {
		s = &sentTable{}
	}
	e := &tableEvent{Total: t.total, First: t.first, Rows: map[string]json.RawMessage{}}
	next := &sentTable{total: t.total, first: t.first, keys: t.keys, rows: make(map[string]string, len(t.keys))}
	for i, key := range t.keys {
		text, err := json.Marshal(t.rows[i])
		if err != nil {
			return nil, nil, err
		}
		if next.rows[key] = string(text); s.rows[key] != string(text) {
			e.Rows[key] = text
		}
	}
	same := known && slices.Equal(s.keys, t.keys)
	if !same {
		e.Keys = append([]string{}, t.keys...)
	}
	if same && len(e.Rows) == 0 && s.total == t.total && s.first == t.first {
		return next, nil, nil
	}
	return next, e, nil
}
