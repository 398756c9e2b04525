package store

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestLazilyEncodedRowsBehaveLikeStoredRows makes the same changes to two stores, of which one sets some rows lazily. Sizes, reads and
// snapshots must agree, also for a snapshot that is open during the changes.
func TestLazilyEncodedRowsBehaveLikeStoredRows(t *testing.T) {
	const table = 's'
	rapid.Check(t, func(rt *rapid.T) {
		plain, lazy := New(Options{QuotaBytes: 600}), newWithLayout(Options{QuotaBytes: 600}, drawLayout(rt))
		defer plain.Close()
		defer lazy.Close()
		values := map[string]string{}
		lazy.Newest = func(_ Table, key, _ string) string { return values[key] }
		for range 5 {
			want, open := snapshotBytes(plain), lazy.Snapshot()
			plainTx, lazyTx := plain.Begin(), lazy.Begin()
			for range 10 {
				key := []byte(rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(rt, "key"))
				value := strings.Repeat("v", rapid.IntRange(0, 200).Draw(rt, "length"))
				lazyTx.SavePreimage(table, key, func() []byte { return []byte(values[string(key)]) })
				values[string(key)] = value
				switch rapid.SampledFrom([]string{"lazy", "stored", "deleted"}).Draw(rt, "change") {
				case "lazy":
					plainTx.Set(table, key, []byte(value))
					lazyTx.SetLazy(table, key, len(value))
				case "stored":
					plainTx.Set(table, key, []byte(value))
					lazyTx.Set(table, key, []byte(value))
				default:
					plainTx.Unset(table, key)
					lazyTx.Unset(table, key)
				}
				if lazy.Bytes() != plain.Bytes() || lazy.Full() != plain.Full() {
					rt.Fatalf("with lazy rows, Bytes = %d and Full = %v, want %d and %v",
						lazy.Bytes(), lazy.Full(), plain.Bytes(), plain.Full())
				}
			}
			plainTx.Commit()
			lazyTx.Commit()
			if got, want := readTable(lazy, table), readTable(plain, table); !slices.Equal(got, want) {
				rt.Fatalf("with lazy rows, the table reads as %q, want %q", got, want)
			}
			got, _ := open.Next(nil)
			open.Close()
			if !bytes.Equal(got, want) {
				rt.Fatalf("a snapshot that was open during lazy writes contains %q, want the state at its start, %q", got, want)
			}
			if err := lazy.Check(); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// readTable returns what Rows, RowKeys and Row report about a table.
func readTable(s *Store, table Table) (results []string) {
	s.Rows(table, nil, func(key, value string) bool {
		results = append(results, key, value)
		return true
	})
	s.RowKeys(table, nil, func(key string) bool {
		value, _ := s.Row(table, []byte(key))
		results = append(results, key, value)
		return true
	})
	return results
}
