package main

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"syscall"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// ledger is the content of ledger.csv.
type ledger struct {
	token  sdk.Token // the fencing token of the newest holder; 0 if the ledger is new
	files  []booking // in the order in which they were booked
	totals map[account]total
}

// booking records a file that is included in the totals.
type booking struct {
	file   string
	token  sdk.Token // the fencing token with which the file was booked
	orders int
}

type total struct{ orders, cents int64 }

// booked reports whether a file is included in the totals.
func (l *ledger) booked(file string) bool {
	return slices.ContainsFunc(l.files, func(b booking) bool { return b.file == file })
}

// book adds a file of orders to the totals.
func (l *ledger) book(file string, token sdk.Token, orders []order) {
	for _, o := range orders {
		t := l.totals[o.account]
		l.totals[o.account] = total{t.orders + 1, t.cents + o.cents}
	}
	l.files = append(l.files, booking{file, token, len(orders)})
}

// readLedger reads ledger.csv. If the file does not exist, the ledger is empty.
func (s store) readLedger() (*ledger, error) {
	l := &ledger{totals: make(map[account]total)}
	f, err := os.Open(s.ledger())
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	in := csv.NewReader(f)
	in.FieldsPerRecord = -1
	lines, err := in.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.ledger(), err)
	}
	for n, line := range lines {
		if err := l.add(line); err != nil {
			return nil, fmt.Errorf("%s: line %d: %q: %w", s.ledger(), n+1, line, err)
		}
	}
	return l, nil
}

// add parses one line of ledger.csv into the ledger.
func (l *ledger) add(line []string) (err error) {
	number := func(i int) int64 {
		n, e := strconv.ParseInt(line[i], 10, 64)
		err = cmp.Or(err, e)
		return n
	}
	switch {
	case line[0] == "token" && len(line) == 2:
		l.token = sdk.Token(number(1))
	case line[0] == "file" && len(line) == 4:
		l.files = append(l.files, booking{line[1], sdk.Token(number(2)), int(number(3))})
	case line[0] == "total" && len(line) == 5:
		l.totals[account{line[1], line[2]}] = total{number(3), number(4)}
	default:
		return errors.New("a line is token, file or total with its fields")
	}
	return err
}

// lines returns the ledger as CSV records.
func (l *ledger) lines() [][]string {
	text := func(n int64) string { return strconv.FormatInt(n, 10) }
	out := [][]string{{"token", text(int64(l.token))}}
	for _, b := range l.files {
		out = append(out, []string{"file", b.file, text(int64(b.token)), strconv.Itoa(b.orders)})
	}
	accounts := slices.SortedFunc(maps.Keys(l.totals), func(a, b account) int {
		return cmp.Or(cmp.Compare(a.day, b.day), cmp.Compare(a.customer, b.customer))
	})
	for _, a := range accounts {
		t := l.totals[a]
		out = append(out, []string{"total", a.day, a.customer, text(t.orders), text(t.cents)})
	}
	return out
}

// advance records a new holder's fencing token in the stored ledger, and returns that ledger. From then on, no earlier holder can
// change the ledger. If the ledger has a higher token, advance returns an error that wraps fence.ErrStale.
func (s store) advance(token sdk.Token) (current *ledger, err error) {
	err = s.fenced(token, func(stored *ledger) error {
		current = stored
		if stored.token == token {
			return nil
		}
		stored.token = token
		return replace(s.ledger(), stored.lines())
	})
	return current, err
}

// write replaces the stored ledger. If the stored ledger has a higher fencing token, write changes nothing and returns an error
// that wraps fence.ErrStale.
func (s store) write(l *ledger, token sdk.Token) error {
	return s.fenced(token, func(*ledger) error {
		l.token = token
		return replace(s.ledger(), l.lines())
	})
}

// fenced calls change with the stored ledger, unless that ledger has a higher fencing token.
//
// This is the resource's half of fencing. No other runner may write between the token check and the rename, so both happen under
// a short file lock. The file lock cannot replace Conch's lock, which covers the whole job, works across machines, and is
// released when its holder's machine fails.
func (s store) fenced(token sdk.Token, change func(stored *ledger) error) error {
	gate, err := os.OpenFile(s.ledger()+".gate", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer gate.Close() // releases the file lock
	if err := syscall.Flock(int(gate.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("%s: %w", gate.Name(), err)
	}
	stored, err := s.readLedger()
	if err != nil {
		return err
	}
	if token < stored.token {
		return &fence.StaleError{Resource: s.ledger(), Token: token, Seen: stored.token}
	}
	return change(stored)
}
