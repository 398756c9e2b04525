package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// checkLedger recomputes the ledger from the orders, and reports any difference from the stored ledger.
func checkLedger(s store, out io.Writer) error {
	current, err := s.readLedger()
	if err != nil {
		return err
	}
	waiting, err := s.pendingFiles()
	if err != nil {
		return err
	}
	done, err := listCSVFiles(s.donePath(""))
	if err != nil {
		return err
	}
	var problems []error
	report := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }

	// 1. Every file is processed exactly once.
	times := make(map[string]int)
	for _, b := range current.files {
		times[b.file]++
	}
	for _, file := range done {
		if times[file] != 1 {
			report("%s is in done/ but appears %d times in the ledger", file, times[file])
		}
	}
	for _, file := range waiting {
		if times[file] > 1 {
			report("%s appears %d times in the ledger", file, times[file])
		}
	}
	// 2. The totals equal the sums of the processed files.
	want := &ledger{totals: make(map[account]total)}
	for _, file := range slices.Sorted(maps.Keys(times)) {
		path := s.donePath(file)
		if slices.Contains(waiting, file) {
			path = s.inboxPath(file)
		}
		orders, err := readOrders(path)
		if err != nil {
			return err
		}
		want.addFile(file, 0, orders)
	}
	sum := total{}
	for a, t := range want.totals {
		sum.orders, sum.cents = sum.orders+t.orders, sum.cents+t.cents
		if got := current.totals[a]; got != t {
			report("%s on %s: the ledger has %d orders worth %s, but the files have %d worth %s",
				a.customer, a.day, got.orders, formatCents(got.cents), t.orders, formatCents(t.cents))
		}
	}
	if len(current.totals) != len(want.totals) {
		report("the ledger has %d totals, but the files have %d", len(current.totals), len(want.totals))
	}
	// 3. The fencing tokens never decrease. Files that were processed during one hold of the lock share a token.
	for i := 1; i < len(current.files); i++ {
		if b, before := current.files[i], current.files[i-1]; b.token < before.token {
			report("%s has token %d, but the earlier %s has token %d: tokens must not decrease", b.file, b.token, before.file, before.token)
		}
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("the ledger is WRONG:\n%w", err)
	}
	fmt.Fprintf(out, "the ledger is correct: %d files, %d orders worth %s; %d files left in the inbox\n",
		len(current.files), sum.orders, formatCents(sum.cents), len(waiting))
	return nil
}
