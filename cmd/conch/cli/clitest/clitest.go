package clitest

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/testenv"
)

// Noon is the time at which the tests take place.
var Noon = time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)

// NewCell returns an empty cell in memory.
func NewCell(t *testing.T) *memcell.Node {
	c := memcell.NewNode(t, Noon)
	c.Set(&api.ListCellsResponse{}) // it has no directory of cells
	return c
}

// AtNoon runs f with an empty cell in virtual time. It must not start processes or send signals.
func AtNoon(t *testing.T, f func(t *testing.T, c *memcell.Node)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(Noon))
		f(t, NewCell(t))
	})
}

// NewApp returns an App with the environment env and without a cell, and the buffer of its standard error.
func NewApp(env map[string]string) (*app.App, *bytes.Buffer) {
	var errs bytes.Buffer
	return &app.App{
		In: bytes.NewReader(nil), Out: io.Discard, Err: &errs,
		Now: func() time.Time { return Noon }, Zone: time.UTC,
		Getenv: func(name string) (string, bool) {
			value, ok := env[name]
			return value, ok
		},
		Environ: func() (list []string) {
			for name, value := range env {
				list = append(list, name+"="+value)
			}
			return list
		},
	}, &errs
}

// Dial connects to c, with the clock of package time.
func Dial(ctx context.Context, c *memcell.Node, cfg sdk.Config) (*sdk.Client, error) {
	began := time.Now().Add(-time.Second)
	cfg.Dial, cfg.GetTLS, cfg.SilenceTimeout, cfg.Now = c.Dial, nil, time.Hour, func() time.Duration { return time.Since(began) }
	return sdk.Dial(ctx, cfg)
}

// ClientOf returns a client of c that is closed when the test ends.
func ClientOf(t *testing.T, c *memcell.Node) *sdk.Client {
	t.Helper()
	client, err := Dial(t.Context(), c, sdk.Config{Endpoints: []string{app.DefaultEndpoint}, DialTimeout: testenv.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
