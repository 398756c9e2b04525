package conchcron

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/conch-lock/conch/internal/testing/poll"
	"github.com/conch-lock/conch/sdk"
)

func newTestElector(t *testing.T, election string) (*Elector, *sdk.Client) {
	t.Helper()
	c := dialCluster(t)
	e, err := NewElector(c, ElectorConfig{Election: election, Every: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	e.ticks.clock = noClock
	t.Cleanup(func() { _ = e.Close(context.Background()) })
	return e, c
}

func TestOneOfTwoLeads(t *testing.T) {
	name := uniqueName(t)
	first, _ := newTestElector(t, name)
	l, err := first.Lead(timeoutContext(t))
	if err != nil || first.IsLeader(t.Context()) != nil {
		t.Fatalf("the first does not lead: %v, %v", err, first.IsLeader(t.Context()))
	}
	second, client := newTestElector(t, name)
	for ctx := timeoutContext(t); ; { // Wait until the elector is a candidate.
		e, err := client.ShowElection(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		if len(e.Candidates) == 1 {
			break
		}
	}
	if err := second.IsLeader(t.Context()); !errors.Is(err, ErrNotLeader) {
		t.Errorf("the second: %v, want ErrNotLeader", err)
	}
	if err := first.Close(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if err := first.IsLeader(t.Context()); !errors.Is(err, ErrNotLeader) || !errors.Is(err, ErrClosed) {
		t.Errorf("a closed one: %v", err)
	}
	if _, err := first.Lead(timeoutContext(t)); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed one: %v", err)
	}
	m, err := second.Lead(timeoutContext(t))
	if err != nil || second.IsLeader(t.Context()) != nil || m.Token() <= l.Token() {
		t.Errorf("the second does not lead: %v, %v", err, second.IsLeader(t.Context()))
	}
}

// TestTickRunsOnceAcrossLeaders checks that a new leader does not repeat a tick that the previous leader has run, but does run the
// next tick.
func TestTickRunsOnceAcrossLeaders(t *testing.T) {
	name := uniqueName(t)
	now := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	first, _ := newTestElector(t, name)
	second, _ := newTestElector(t, name)
	ran := 0
	tasks := map[*Elector]func(context.Context) error{}
	for _, e := range []*Elector{first, second} {
		e.ticks.now = func() time.Time { return now.Add(7 * time.Second) } // The scheduler is 7 s late.
		tasks[e] = e.Task("job", func(_ context.Context, r Run) error {
			if r.Token == 0 || !r.Due.Equal(now) {
				t.Errorf("it was told of %+v", r)
			}
			ran++
			return nil
		})
	}
	leads := func() (leader *Elector) {
		poll.Eventually(t, "a leader", func() bool {
			for _, leader = range []*Elector{first, second} {
				if leader.IsLeader(t.Context()) == nil {
					return true
				}
			}
			return false
		})
		return leader
	}
	a := leads()
	if err := tasks[a](t.Context()); err != nil || ran != 1 {
		t.Fatalf("the leader: %v, ran %d times", err, ran)
	}
	if err := tasks[a](t.Context()); !errors.Is(err, ErrRan) || ran != 1 {
		t.Errorf("again in the same tick: %v, ran %d times", err, ran)
	}
	if err := a.Close(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	if err := tasks[a](t.Context()); !errors.Is(err, ErrNotLeader) || ran != 1 {
		t.Errorf("who does not lead: %v, ran %d times", err, ran)
	}
	b := leads()
	if err := tasks[b](t.Context()); !errors.Is(err, ErrRan) || ran != 1 {
		t.Errorf("the next leader in the same tick: %v, ran %d times", err, ran)
	}
	b.ticks.now = func() time.Time { return now.Add(55 * time.Second) } // The clock of b is ahead.
	err := b.Task("job", func(context.Context, Run) error {
		ran++
		return nil
	})(t.Context())
	if err != nil || ran != 2 {
		t.Errorf("the next tick: %v, ran %d times", err, ran)
	}
}

func TestJobEndsWithTheLead(t *testing.T) {
	name := uniqueName(t)
	e, client := newTestElector(t, name)
	l, err := e.Lead(timeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	err = e.Task("job", func(ctx context.Context, r Run) error {
		if err := client.ResignElection(timeoutContext(t), name, r.Token, "test"); err != nil {
			t.Error(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-timeoutContext(t).Done():
			return errors.New("the job was not told")
		}
	})(t.Context())
	if !errors.Is(err, sdk.ErrBroken) {
		t.Errorf("the job: %v, want the reason of the loss", err)
	}
	again, err := e.Lead(timeoutContext(t))
	if err != nil || again.Token() <= l.Token() {
		t.Errorf("it does not stand again: %v", err)
	}
}

// TestSchedulersWithElectors checks that only one of three real gocron schedulers runs the job.
func TestSchedulersWithElectors(t *testing.T) {
	name := uniqueName(t)
	type run struct {
		who   int
		token sdk.Token
	}
	runs := make(chan run, 1000)
	for who := range 3 {
		c := dialCluster(t)
		e, err := NewElector(c, ElectorConfig{Election: name, Every: 100 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = e.Close(context.Background()) })
		s, err := gocron.NewScheduler(gocron.WithDistributedElector(e))
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.NewJob(gocron.DurationJob(100*time.Millisecond), gocron.NewTask(e.Task("job", func(_ context.Context, r Run) error {
			runs <- run{who, r.Token}
			return nil
		})))
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	var first run
	for i := range 5 {
		select {
		case r := <-runs:
			if i == 0 {
				first = r
			}
			if r != first {
				t.Errorf("%+v ran beside %+v", r, first)
			}
		case <-timeoutContext(t).Done():
			t.Fatalf("%d ticks ran", i)
		}
	}
}

func TestBadConfig(t *testing.T) {
	c := dialCluster(t)
	if _, err := NewElector(c, ElectorConfig{Election: "x"}); !strings.Contains(fmt.Sprint(err), "Every") {
		t.Errorf("an elector without Every: got the error %v", err)
	}
	if _, err := NewElector(c, ElectorConfig{Every: time.Second}); !strings.Contains(fmt.Sprint(err), "Election is required") {
		t.Errorf("an elector without an election: got the error %v", err)
	}
	for want, configs := range map[string][]LockerConfig{
		"invalid Every": {{}, {Every: time.Millisecond}},
		"invalid TTL":   {{Every: time.Second, TTL: time.Millisecond}, {Every: time.Second, TTL: 25 * time.Hour}},
	} {
		for _, cfg := range configs {
			if _, err := NewLocker(c, cfg); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("a locker of %+v: got %v, want %q", cfg, err, want)
			}
		}
	}
	e, err := NewElector(c, ElectorConfig{Election: "a\nb", Every: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.Lead(timeoutContext(t)); !errors.Is(err, sdk.ErrInvalid) {
		t.Errorf("an election with a control character: %v", err)
	}
	if err := e.IsLeader(t.Context()); !errors.Is(err, ErrNotLeader) || !errors.Is(err, sdk.ErrInvalid) {
		t.Errorf("an election with a control character: %v", err)
	}
}
