package conchcron

import (
	"context"
	"errors"
	"testing"

	"github.com/conch-lock/conch/sdk/once"
)

func TestResultIsRecordedIfLockIsLostAfterJobHasEnded(t *testing.T) {
	c, prefix := dialCluster(t), uniqueName(t)+"/"
	l, err := NewLocker(c, LockerConfig{Every: waitTimeout, Prefix: prefix, TTL: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	held, err := l.Lock(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	run := held.(*heldLock)
	if err := run.lock.Session().Close(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	run.recordEnd(context.Background(), new(0))
	kv, errGet := c.Get(t.Context(), once.Key(prefix+"job"))
	record, errParse := once.Parse(kv.Value)
	if err := errors.Join(errGet, errParse); err != nil {
		t.Fatal(err)
	}
	if !record.Last().Succeeded() {
		t.Errorf("the job's record is %s, want a successful run", kv.Value)
	}
}
