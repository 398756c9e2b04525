package sdk_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// Do acquires a lock, runs a function, and releases the lock.
func ExampleClient_Do() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Do(ctx, "nightly-report", func(ctx context.Context, token sdk.Token) error {
		// Pass the token to the protected resource, and stop when ctx is done.
		return writeReport(ctx, token)
	}, sdk.WithWait(time.Minute))
	switch {
	case errors.Is(err, sdk.ErrWaitTimedOut):
		log.Print("another client holds the lock")
	case err != nil:
		log.Fatal(err)
	}
}

// The error from TryLock names the lock's holder.
func ExampleSession_TryLock() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.NewSession(ctx, sdk.WithTTL(5*time.Second), sdk.WithLabels(map[string]string{"host": "a1"}))
	if err != nil {
		log.Fatal(err)
	}

	lock, err := s.TryLock(ctx, "disk-7")
	if refusal := (*sdk.Error)(nil); errors.Is(err, sdk.ErrHeld) && errors.As(err, &refusal) {
		fmt.Printf("session %d holds it since %v\n", refusal.Holder, refusal.Since)
		return
	} else if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)

	select {
	case <-lock.Done():
		log.Print("lost: ", lock.Err())
	case <-time.After(time.Second):
	}
}

// This holder releases the lock between two steps if others are waiting, and loses it if a step hangs.
func ExampleLock_Contended() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.NewSession(ctx, sdk.WithStall(5*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	lock, err := s.Lock(ctx, "reindex", sdk.AtMost(2*time.Hour))
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Unlock(ctx)
	for lock.Err() == nil {
		if err := writeReport(lock.Context(), lock.Token()); err != nil {
			log.Fatal(err)
		}
		s.Progress()
		select {
		case <-lock.Contended():
			return // let the next waiter continue
		default:
		}
	}
	log.Print("lost: ", lock.Err())
}

// An application that needs time to stop can start doing so in Jeopardy, while it still holds the lock.
func ExampleSession_States() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.NewSession(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for state := range s.States(ctx) {
		switch state {
		case sdk.Healthy:
			log.Print("go on")
		case sdk.Jeopardy:
			log.Printf("begin nothing new; safe until %v", s.Deadline())
		case sdk.Lost:
			log.Print("stop: ", s.Err())
		}
	}
}

// A watch continues across reconnects, and after ErrLagging.
func ExampleClient_Watch() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for batch, err := range c.Watch(ctx, sdk.Prefix("config/"), sdk.FromRevision(2)) {
		if errors.Is(err, sdk.ErrLagging) {
			log.Print(err) // the watch resumes
			continue
		}
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range batch.Events {
			fmt.Println(batch.Revision, e.KV.Key, e.Deleted)
		}
	}
}

func writeReport(context.Context, sdk.Token) error { return nil }

// Lead runs a singleton worker.
func ExampleClient_Lead() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}, ConnectOnFirstUse: true})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Lead(ctx, "mailer", func(ctx context.Context, token sdk.Token) error {
		l, _ := sdk.LeadershipOf(ctx)
		if p := l.Predecessor(); p.Ended == sdk.ReasonExpired {
			log.Printf("the last one died after %s: look at its work", p.Value)
		}
		for batch := 0; ctx.Err() == nil; batch++ {
			if err := writeReport(ctx, token); err != nil {
				return err // resigns, so that another candidate can try
			}
			if err := l.Proclaim(ctx, fmt.Appendf(nil, "batch %d", batch)); err != nil {
				return err
			}
		}
		return ctx.Err()
	}, sdk.WithValue([]byte("host a1")))
	if err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

// This client tracks the current leader.
func ExampleClient_Observe() {
	ctx := context.Background()
	c, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{"127.0.0.1:7654"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for change, err := range c.Observe(ctx, "database/primary") {
		if err != nil {
			log.Fatal(err)
		}
		if change.Leader == nil {
			fmt.Println("no primary: hold requests back")
			continue
		}
		fmt.Printf("term %d: connect to %s\n", change.Term, change.Leader.Value)
	}
}
