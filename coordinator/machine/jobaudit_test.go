package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
)

// TestClientCanAddAuditEventOnlyForJobThatItChanges checks that a client can add an event only about the job record that it changes.
func TestClientCanAddAuditEventOnlyForJobThatItChanges(t *testing.T) {
	put, del := store.Op{Put: &store.PutOp{Key: "once/a"}}, store.Op{Delete: &store.DeleteOp{Key: "once/a"}}
	for name, tt := range map[string]struct {
		action Action
		ops    []store.Op
		valid  bool
	}{
		"pause":             {ActionPause, []store.Op{put}, true},
		"remove":            {ActionRemove, []store.Op{del}, true},
		"another action":    {ActionBreak, []store.Op{put}, false},
		"remove with a put": {ActionRemove, []store.Op{put}, false},
		"two operations":    {ActionPause, []store.Op{put, {Put: &store.PutOp{Key: "once/b"}}}, false},
		"no operation":      {ActionResume, nil, false},
		"another key":       {ActionPause, []store.Op{{Put: &store.PutOp{Key: "a"}}}, false},
		"a range":           {ActionRemove, []store.Op{{Delete: &store.DeleteOp{Key: "once/a", End: "z"}}}, false},
	} {
		op := &Txn{Txn: store.Txn{Success: tt.ops}, JobAudit: JobAudit{Action: tt.action}}
		err := op.check()
		if (err == nil) != tt.valid {
			t.Errorf("%s: check returned the error %v, want %s", name, err, map[bool]string{true: "no error", false: "an error"}[tt.valid])
		}
		if err != nil && !strings.Contains(fmt.Sprint(err), "job_audit:") {
			t.Errorf("%s: check = %v, want an error that names job_audit", name, err)
		}
		if level := MinLevel(op.WithoutRanges().WithScanLimit(1)); level != 5 {
			t.Errorf("%s: the transaction needs feature level %d, want 5", name, level)
		}
	}
}
