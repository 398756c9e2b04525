package main

import (
	"encoding/csv"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"time"
)

// order is one line of a file in the inbox.
type order struct {
	account account
	cents   int64
}

// account is the key of a total in the ledger.
type account struct{ day, customer string }

// readOrders reads a whole file of orders. If any line is invalid, the error names the file and the line, and no order is
// returned.
func readOrders(file string) ([]order, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	lines := csv.NewReader(f)
	lines.FieldsPerRecord = 3
	var out []order
	for {
		line, err := lines.Read()
		if err == io.EOF {
			return out, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		at, _ := lines.FieldPos(0)
		cents, err := strconv.ParseInt(line[2], 10, 64)
		if _, dayErr := time.Parse(time.DateOnly, line[0]); err != nil || dayErr != nil || line[1] == "" {
			return nil, fmt.Errorf("%s: line %d: %q must be day,customer,cents", file, at, line)
		}
		out = append(out, order{account{line[0], line[1]}, cents})
	}
}

// fillInbox generates files of orders in the inbox. The same seed generates the same files.
func fillInbox(s store, files, orders int, seed uint64, out io.Writer) error {
	if files < 1 || files > 9999 || orders < 1 || orders > 100_000 {
		return fmt.Errorf("%w: --files must be between 1 and 9999 and --orders between 1 and 100000; got %d and %d",
			errUsage, files, orders)
	}
	if err := s.createDirs(); err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	customers := []string{"Ada", "Bao", "Cleo", "Dmitri", "Eve"}
	first := time.Date(2026, time.November, 1, 0, 0, 0, 0, time.UTC)
	total := int64(0)
	for n := range files {
		var lines [][]string
		for range orders {
			cents := 100 + rng.Int64N(10_000)
			total += cents
			lines = append(lines, []string{
				first.AddDate(0, 0, rng.IntN(3)).Format(time.DateOnly),
				customers[rng.IntN(len(customers))], strconv.FormatInt(cents, 10),
			})
		}
		if err := writeCSVAtomically(s.inboxPath(fmt.Sprintf("orders-%04d.csv", n+1)), lines); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "created %d files of %d orders each, worth %s in total, in %s\n", files, orders, formatCents(total), s.inboxPath(""))
	return nil
}

// formatCents formats cents as a decimal amount.
func formatCents(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }
