package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestNeverTwoLeaders(t *testing.T) {
	c := conchtest.New(t)
	var working atomic.Int32
	started := make(chan struct{}, 2)
	begin := func(context.Context, sdk.Token) error { return nil }
	send := func(ctx context.Context, _ sdk.Token) error {
		if working.Add(1) > 1 {
			t.Error("two leaders work at once")
		}
		defer working.Add(-1)
		started <- struct{}{}
		<-ctx.Done()
		time.Sleep(200 * time.Millisecond) // slow to stop
		return context.Cause(ctx)
	}
	for range 2 {
		go relay(t.Context(), c.Client(), begin, send)
	}
	<-started
	c.Break("billing/outbox") // as an operator does
	<-started
}

func TestLeaderFinishesItsBatchAndResignsAtShutdown(t *testing.T) {
	client := conchtest.New(t).Client()
	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	err := relay(ctx, client, doNothing, func(batchCtx context.Context, _ sdk.Token) error {
		shutDown()
		if batchCtx.Err() != nil {
			t.Error("the shutdown has canceled the batch, want the batch to finish")
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("relay returned %v, want context.Canceled", err)
	}
	if info, err := client.ShowElection(t.Context(), name); err != nil || info.Leader != nil {
		t.Errorf("after the shutdown, the election has the leader %+v (error %v), want none", info.Leader, err)
	}
}

func doNothing(context.Context, sdk.Token) error { return nil }

func TestLeaderStepsDownAfterMinuteWithoutBatchAndCampaignsAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, began := memcell.NewNode(t, time.Now()), time.Now()
		client, err := sdk.Dial(t.Context(), sdk.Config{
			Endpoints: []string{"node:1"}, Dial: node.Dial, Now: func() time.Duration { return time.Since(began) },
			Slog: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		batches := 0
		err = relay(ctx, client, doNothing, func(ctx context.Context, _ sdk.Token) error {
			batches++
			switch batches {
			case 1, 2: // These slow batches last more than a minute together.
				time.Sleep(50 * time.Second)
				return nil
			case 3:
				hungAt := time.Now()
				<-ctx.Done()
				if after := time.Since(hungAt); after < time.Minute || after > 67*time.Second {
					t.Errorf("the hung leader stepped down after %v, want a minute and three checks", after)
				}
				return context.Cause(ctx)
			}
			return sdk.ErrStop
		})
		if !errors.Is(err, sdk.ErrStop) {
			t.Errorf("relay returned %v, want ErrStop from its second term", err)
		}
	})
}

func TestGuideShowsExactCopiesOfThisExample(t *testing.T) {
	pages, err := docexamples.Pages("../../docs")
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]string{}
	for _, page := range pages {
		for _, e := range page.Examples {
			shown[e.Reason] = e.Text
		}
	}
	for _, file := range []string{"main.go", "main_test.go", "schema.sql"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if text := shown["examples/outbox/"+file+" has it"]; text == "" || !strings.Contains("\n"+string(source), "\n"+text) {
			t.Errorf("the guide shows %q, want a part of %s", text, file)
		}
	}
}
