package webui

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

func putKey(key, value string) *machine.Txn {
	return &machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: key, Value: []byte(value)}}}}}
}

func deleteKey(key string) *machine.Txn {
	return &machine.Txn{Txn: store.Txn{Success: []store.Op{{Delete: &store.DeleteOp{Key: key}}}}}
}

// scanVersions completes a scan, and returns the table of versions and the number of steps.
func scanVersions(s *pageHarness, h *keyHistory) (versions *table, steps int) {
	for steps = 1; !h.scanStep(s.m.Store()); steps++ {
	}
	f := &frame{objects: map[string]any{}, tables: map[string]*table{}}
	h.addTo(f, s.m.Store())
	return f.tables["versions"], steps
}

// TestKeyHistoryListsVersionsUntilTheyAreCompacted checks that a scan that follows the changes and a new scan both list the versions that
// are still readable.
func TestKeyHistoryListsVersionsUntilTheyAreCompacted(t *testing.T) {
	s := newPageHarness(t)
	following := &keyHistory{key: "k"}
	expect := func(want string) {
		t.Helper()
		for _, h := range []*keyHistory{following, {key: "k"}} {
			var got []string
			versions, _ := scanVersions(s, h)
			for _, row := range versions.rows {
				if row := row.(versionRow); row.Deleted {
					got = append(got, "deleted")
				} else {
					got = append(got, fmt.Sprintf("%s@%d", row.Preview, row.Version))
				}
			}
			if strings.Join(got, " ") != want || versions.total != len(got) {
				t.Errorf("the key history lists %q with a total of %d, want %q and a total of %d",
					got, versions.total, want, len(strings.Fields(want)))
			}
		}
	}
	expect("")
	s.applyOps(putKey("k", "a"), putKey("k", "b"))
	second := s.m.Store().Revision()
	s.applyOps(putKey("k/other", "x"), acquireOp(1, 1, "k"), deleteKey("k"))
	deletion := s.m.Store().Revision()
	expect("deleted b@2 a@1")
	s.applyOps(putKey("k", "c"))
	expect("c@1 deleted b@2 a@1")
	s.applyOps(&machine.Compact{Revision: second})
	expect("c@1 deleted b@2")
	s.applyOps(&machine.Compact{Revision: deletion})
	expect("c@1")
	s.applyOps(putKey("k", "d"), putKey("k/other", "y"))
	s.applyOps(&machine.Compact{Revision: s.m.Store().Revision()}) // overtakes the following scan
	expect("d@2")
}

func TestKeyHistoryIsPagedNewestFirst(t *testing.T) {
	s := newPageHarness(t)
	const versions = 2*versionRows + 20
	for i := range versions {
		s.applyOps(putKey("k", fmt.Sprint(i, strings.Repeat(" ", 1000))))
		for range 2 * maxEventsPerStep / versions {
			s.applyOps(putKey("other", ""))
		}
	}
	before := uint64(0)
	for seen := 0; seen < versions; {
		page, steps := scanVersions(s, &keyHistory{key: "k", beforeRevision: before})
		if page.total != versions {
			t.Fatalf("the key history page from row %d reports a total of %d versions, want %d", seen, page.total, versions)
		}
		if page.firstRow != seen {
			t.Fatalf("the key history page starts at row %d, want %d", page.firstRow, seen)
		}
		if want := min(versionRows, versions-seen); len(page.rows) != want {
			t.Fatalf("the key history page from row %d has %d rows, want %d", seen, len(page.rows), want)
		}
		if steps < 2 {
			t.Fatalf("the key history page from row %d took %d calls of scanStep, want at least 2", seen, steps)
		}
		for _, row := range page.rows {
			row := row.(versionRow)
			if int(row.Version) != versions-seen {
				t.Fatalf("key history row %d has version %d, want %d", seen, row.Version, versions-seen)
			}
			if row.Millis == 0 {
				t.Fatalf("key history row %d has Millis = 0, want a timestamp", seen)
			}
			if len(row.Preview) != maxPreviewBytes {
				t.Fatalf("key history row %d has a preview of %d bytes, want %d", seen, len(row.Preview), maxPreviewBytes)
			}
			if row.Size <= 1000 {
				t.Fatalf("key history row %d has a value size of %d bytes, want more than 1000", seen, row.Size)
			}
			before = uint64(row.Revision)
			seen++
		}
	}
}

func TestKeyViewAcceptsLongestKeyAndRejectsInvalidKeys(t *testing.T) {
	read := func(encoded string) (Request, error) {
		return readRequest(strings.NewReader(fmt.Sprintf(`{"view":"key","key":%q,"before":"7"}`, encoded)))
	}
	longest := strings.Repeat("\xff", store.MaxKey)
	q, err := read(base64.StdEncoding.EncodeToString([]byte(longest)))
	if err != nil {
		t.Fatalf("a request for the longest key was rejected: %v", err)
	}
	if got := q.authorizedView(); got != KeyViewPrefix+longest {
		t.Errorf("the authorized view is %.40q (%d bytes), want %q followed by the whole key", got, len(got), KeyViewPrefix)
	}
	if q.history.beforeRevision != 7 {
		t.Errorf("beforeRevision = %d, want 7", q.history.beforeRevision)
	}
	for _, encoded := range []string{"", "not base64", base64.StdEncoding.EncodeToString([]byte(longest + "x"))} {
		if _, err := read(encoded); !strings.Contains(fmt.Sprint(err), "invalid key") {
			t.Errorf("a request for the key %.20q returned %v, want an invalid key error", encoded, err)
		}
	}
}
