package page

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

// TestKeyHistory checks that a scan that follows the changes and a new scan both list the versions that are still readable.
func TestKeyHistory(t *testing.T) {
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
				t.Errorf("got %q of %d versions, want %q", got, versions.total, want)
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

func TestKeyHistoryPages(t *testing.T) {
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
		if page.total != versions || page.firstRow != seen || len(page.rows) != min(versionRows, versions-seen) || steps < 2 {
			t.Fatalf("after %d versions: %d rows from %d of %d, in %d steps", seen, len(page.rows), page.firstRow, page.total, steps)
		}
		for _, row := range page.rows {
			row := row.(versionRow)
			if int(row.Version) != versions-seen || row.Millis == 0 || len(row.Preview) != maxPreviewBytes || row.Size <= 1000 {
				t.Fatalf("after %d versions: %+v", seen, row)
			}
			before = uint64(row.Revision)
			seen++
		}
	}
}

func TestKeyRequest(t *testing.T) {
	read := func(encoded string) (Request, error) {
		return readRequest(strings.NewReader(fmt.Sprintf(`{"view":"key","key":%q,"before":"7"}`, encoded)))
	}
	longest := strings.Repeat("\xff", store.MaxKey)
	q, err := read(base64.StdEncoding.EncodeToString([]byte(longest)))
	if err != nil || q.authorizedView() != KeyViewPrefix+longest || q.history.beforeRevision != 7 {
		t.Errorf("the longest key: %v", err)
	}
	for _, encoded := range []string{"", "not base64", base64.StdEncoding.EncodeToString([]byte(longest + "x"))} {
		if _, err := read(encoded); !strings.Contains(fmt.Sprint(err), "invalid key") {
			t.Errorf("the key %.20q: got the error %v", encoded, err)
		}
	}
}
