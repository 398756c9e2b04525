package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

// This file ends the sessions of processes that have died. After any failure, such a session expires as if its machine had died.

// HandoverCommand is the hidden command that a guard becomes after conch has died. Its argument is a list of deaths in JSON.
const HandoverCommand = "__handover"

// maxConcurrentDeaths limits the reports in flight. The cluster commits concurrent requests together.
const maxConcurrentDeaths = 256

// NewWill returns the will with which a guard reports the deaths, or nil if there are none or this process cannot have a will.
func (a *Program) NewWill(deaths []admin.Death) *child.Will {
	if a.OwnEnvironment == nil || len(deaths) == 0 {
		return nil
	}
	list, _ := json.Marshal(deaths) // Every death can be encoded.
	return &child.Will{Args: []string{HandoverCommand, string(list)}, Env: a.OwnEnvironment()}
}

// wills returns the value for child.Spec.Wills. A shard has no will, because other commands work under its session.
func (s *holder) wills() <-chan *child.Will {
	var lock, election string
	switch t := s.tenure.(type) {
	case *sdk.Lock:
		lock = t.Name()
	case *sdk.Leadership:
		election = t.Name()
	default:
		return nil
	}
	client, _ := s.clientAndSession()
	death := admin.New(client).DeathOf(s.tenure.Session())
	if !s.request.LockDelay.Explicit && !s.isLoadBalanced {
		death.Lock, death.Election, death.Token = lock, election, s.tenure.Token()
	}
	wills := make(chan *child.Will, 1)
	wills <- s.program.NewWill([]admin.Death{death})
	return wills
}

// ExecuteWill implements HandoverCommand.
func ExecuteWill(ctx context.Context, a *Program, list string) error {
	var deaths []admin.Death
	if err := json.Unmarshal([]byte(list), &deaths); err != nil {
		return fmt.Errorf("%s is an internal command: %w", HandoverCommand, err)
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	client, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	return ReportDeaths(ctx, client, deaths)
}

// ReportDeaths ends the sessions that have not ended yet, and returns the first error.
func ReportDeaths(ctx context.Context, client *sdk.Client, deaths []admin.Death) (failure error) {
	var reports sync.WaitGroup
	var once sync.Once
	turns := make(chan struct{}, maxConcurrentDeaths)
	for _, d := range deaths {
		turns <- struct{}{}
		reports.Go(func() {
			defer func() { <-turns }()
			if err := admin.New(client).ReportDeath(ctx, d); err != nil && !errors.Is(err, sdk.ErrSessionNotFound) {
				once.Do(func() { failure = err })
			}
		})
	}
	reports.Wait()
	return failure
}
