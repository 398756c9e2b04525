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
	token  sdk.Token     // the fencing token of the newest holder; 0 if the ledger is new
	files  []ledgerEntry // in the order in which they were processed
	totals map[account]total
}

// ledgerEntry records a file that is included in the totals.
type ledgerEntry struct {
	file   string
	token  sdk.Token // the fencing token with which the file was processed
	orders int
}

type total struct{ orders, cents int64 }

// containsFile reports whether a file is included in the totals.
func (l *ledger) containsFile(file string) bool {
	return slices.ContainsFunc(l.files, func(b ledgerEntry) bool { return b.file == file })
}

// addFile adds a file of orders to the totals.
func (l *ledger) addFile(file string, token sdk.Token, orders []order) {
	for _, o := range orders {
		t := l.totals[o.account]
		l.totals[o.account] = total{t.orders + 1, t.cents + o.cents}
	}
	l.files = append(l.files, ledgerEntry{file, token, len(orders)})
}

// readLedger reads ledger.csv. If the file does not exist, the ledger is empty.
func (s store) readLedger() (*ledger, error) {
	l := &ledger{totals: make(map[account]total)}
	f, err := os.Open(s.ledgerPath())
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
		return nil, fmt.Errorf("%s: %w", s.ledgerPath(), err)
	}
	for n, line := range lines {
		if err := l.parseLine(line); err != nil {
			return nil, fmt.Errorf("%s: line %d: %q: %w", s.ledgerPath(), n+1, line, err)
		}
	}
	return l, nil
}

// parseLine parses one line of ledger.csv into the ledger.
func (l *ledger) parseLine(line []string) (err error) {
	number := func(i int) int64 {
		n, e := strconv.ParseInt(line[i], 10, 64)
		err = cmp.Or(err, e)
		return n
	}
	switch {
	case line[0] == "token" && len(line) == 2:
		l.token = sdk.Token(number(1))
	case line[0] == "file" && len(line) == 4:
		l.files = append(l.files, ledgerEntry{line[1], sdk.Token(number(2)), int(number(3))})
	case line[0] == "total" && len(line) == 5:
		l.totals[account{line[1], line[2]}] = total{number(3), number(4)}
	default:
		return errors.New("expected a token, file or total record")
	}
	return err
}

// csvRecords returns the ledger as CSV records.
func (l *ledger) csvRecords() [][]string {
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

// advanceFence records a new holder's fencing token in the stored ledger, and returns that ledger. From then on, no earlier holder can
// change the ledger. If the ledger has a higher token, advanceFence returns an error that wraps fence.ErrStale.
func (s store) advanceFence(token sdk.Token) (current *ledger, err error) {
	err = s.updateFenced(token, func(stored *ledger) error {
		current = stored
		if stored.token == token {
			return nil
		}
		stored.token = token
		return writeCSVAtomically(s.ledgerPath(), stored.csvRecords())
	})
	return current, err
}

// writeLedger replaces the stored ledger. If the stored ledger has a higher fencing token, writeLedger changes nothing and returns an error
// that wraps fence.ErrStale.
func (s store) writeLedger(l *ledger, token sdk.Token) error {
	return s.updateFenced(token, func(*ledger) error {
		l.token = token
		return writeCSVAtomically(s.ledgerPath(), l.csvRecords())
	})
}

// updateFenced calls change with the stored ledger, unless that ledger has a higher fencing token.
//
// This is the resource's half of fencing. No other runner may write between the token check and the rename, so both happen under
// a short file lock. The file lock cannot replace Conch's lock, which covers the whole job, works across machines, and is
// released when its holder's machine fails.
func (s store) updateFenced(token sdk.Token, change func(stored *ledger) error) error {
	guard, err := os.OpenFile(s.ledgerPath()+".gate", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer guard.Close() // releases the file lock
	if err := syscall.Flock(int(guard.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("%s: %w", guard.Name(), err)
	}
	stored, err := s.readLedger()
	if err != nil {
		return err
	}
	if token < stored.token {
		return &fence.StaleError{Resource: s.ledgerPath(), Token: token, Seen: stored.token}
	}
	return change(stored)
}
