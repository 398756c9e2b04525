package conchcron

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

func TestLockerWarnsOnceAboutEachFailingJob(t *testing.T) {
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: endpoints, Slog: logger})
	if err != nil {
		t.Fatal(err)
	}
	prefix := uniqueName(t) + "/"
	l, errNew := NewLocker(c, LockerConfig{Every: time.Hour, Prefix: prefix, TTL: waitTimeout})
	_, errPut := c.Put(t.Context(), once.Key(prefix+"blocked"), []byte("no record"))
	if err := errors.Join(errNew, errPut); err != nil {
		t.Fatal(err)
	}
	for job, result := range map[string]error{"healthy": nil, "blocked": nil, "failing": errors.New("disk full")} {
		for range 3 { // This loop discards the errors, as gocron does.
			if held, err := l.Lock(t.Context(), job); err == nil {
				_ = l.Task(job, func(context.Context, Run) error { return result })(t.Context())
				_ = held.Unlock(t.Context())
			}
		}
	}
	_ = c.Close()
	for text, want := range map[string]int{"healthy": 0, "not a job record": 1, "disk full": 1} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, &log)
		}
	}
}

func TestPanicIsAFailedRunAndReachesTheScheduler(t *testing.T) {
	var log strings.Builder
	logger := slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: endpoints, Slog: logger})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	prefix := uniqueName(t) + "/"
	l, err := NewLocker(c, LockerConfig{Every: time.Hour, Prefix: prefix, TTL: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	held, err := l.Lock(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	func() {
		defer func() {
			if p := recover(); p != "nil map" {
				t.Errorf("the scheduler recovered %v, want the job's panic", p)
			}
		}()
		_ = l.Task("job", panicInJob)(t.Context())
	}()
	_ = held.Unlock(t.Context())
	kv, errGet := c.Get(t.Context(), once.Key(prefix+"job"))
	record, errParse := once.Parse(kv.Value)
	if err := errors.Join(errGet, errParse); err != nil {
		t.Fatal(err)
	}
	if exit := record.Last().Exit; exit == nil || *exit != 1 {
		t.Errorf("the job's record is %s, want a run with the exit code 1", kv.Value)
	}
	if !strings.Contains(log.String(), "panicInJob") {
		t.Errorf("the log is %q, want the stack of the panic", &log)
	}
}

func panicInJob(context.Context, Run) error { panic("nil map") }
