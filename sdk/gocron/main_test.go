package conchcron

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// waitTimeout limits every wait for a condition.
const waitTimeout = testenv.Timeout

// endpoints holds the addresses of the single-node cluster that all tests share.
var endpoints []string

func TestMain(m *testing.M) {
	testenv.Reset()
	code, err := withCluster(m.Run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func withCluster(run func() int) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "conchcron-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	binary, err := cluster.Build(ctx, dir)
	if err != nil {
		return 0, err
	}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: dir, Nodes: 1})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.Start(ctx); err != nil {
		return 0, err
	}
	endpoints = c.Endpoints()
	return run(), nil
}

// dialCluster returns a new client, which the cell treats like a separate process.
func dialCluster(t *testing.T) *sdk.Client {
	t.Helper()
	c, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: endpoints, Name: "conchcron test", SessionTTL: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// uniqueName returns a name that no other test uses, because the tests share one cell.
func uniqueName(t *testing.T) string { return fmt.Sprintf("%s-%d", t.Name(), time.Now().UnixNano()) }

func timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}
