package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/docexamples"
)

func TestNeverTwoLeaders(t *testing.T) {
	c := conchtest.New(t)
	var working atomic.Int32
	started := make(chan struct{}, 2)
	send := func(ctx context.Context, _ *sdk.Leadership) error {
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
		go relay(t.Context(), c.Client(), send)
	}
	<-started
	c.Break("billing/outbox") // as an operator does
	<-started
}

func TestLeaderFinishesItsBatchAndResignsAtShutdown(t *testing.T) {
	c := conchtest.New(t)
	client := c.Client()
	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	err := relay(ctx, client, func(ctx context.Context, leadership *sdk.Leadership) error {
		shutDown()
		return sendBatch(ctx, leadership)
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("relay returned %v, want context.Canceled", err)
	}
	if _, err := client.Get(t.Context(), "billing/outbox/sent"); err != nil {
		t.Errorf("reading the record of the last batch returned %v, want no error", err)
	}
	if info, err := client.ShowElection(t.Context(), "billing/outbox"); err != nil || info.Leader != nil {
		t.Errorf("after the shutdown, the election has the leader %+v (error %v), want none", info.Leader, err)
	}
}

func TestDeposedLeaderCannotRecordItsBatch(t *testing.T) {
	c := conchtest.New(t)
	err := relay(t.Context(), c.Client(), func(ctx context.Context, leadership *sdk.Leadership) error {
		c.Break("billing/outbox")
		return errors.Join(sdk.ErrStop, sendBatch(context.WithoutCancel(ctx), leadership))
	})
	if !errors.Is(err, sdk.ErrNotHolder) {
		t.Errorf("the batch of a leader that ignores its loss ended with %v, want ErrNotHolder", err)
	}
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
	for _, file := range []string{"main.go", "main_test.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if text := shown["examples/outbox/"+file+" has it"]; text == "" || !strings.Contains(string(source), "\n"+text) {
			t.Errorf("the guide shows %q, want a part of %s", text, file)
		}
	}
}
