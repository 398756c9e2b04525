package watch

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// The key is deleted and created again, so that its previous revisions do not lead to its older versions.
func TestPastOfOneKeyIsReadWithoutTheChangesOfOtherKeys(t *testing.T) {
	w := newResumeWorld(t)
	w.store.Close()
	w.store = store.New(store.Options{})
	for _, remove := range []bool{false, true, false} {
		for range 10 {
			w.churn("other/")
		}
		w.change("key", remove)
	}
	w.churn("other/")
	for _, when := range []string{"before a restart", "after a restart"} {
		before := w.store.Examined()
		if !w.resume(&api.WatchRequest{Key: []byte("key"), FromRevision: 2}, func() {}) {
			t.Fatalf("%s, the watch ended with %v", when, w.ended)
		}
		if got, want := w.store.Examined()-before, 4*maxCatchUpEvents; int(got) > want {
			t.Errorf("%s, the watch examined %d of %d events, want at most %d", when, got, len(w.log), want)
		}
		for i, revision := range w.revisions {
			before := w.store.Examined()
			read, err := w.store.Read(store.Query{Key: "key", Revision: revision})
			if err != nil {
				t.Fatal(err)
			}
			if done, err := read.Step(maxCatchUpEvents); !done {
				t.Fatalf("%s, the read at revision %d is not done after %d records: %v", when, revision, w.store.Examined()-before, err)
			}
			if got, want := len(read.Result().Records), 1-i%2; got != want {
				t.Errorf("%s, the read at revision %d found %d records, want %d", when, revision, got, want)
			}
		}
		w.restart()
	}
}
