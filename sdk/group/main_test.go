package group_test

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// endpoints are those of a cluster of one real node, for all tests and examples.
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
	dir, err := os.MkdirTemp("", "group-")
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

func dial(ctx context.Context) (*sdk.Client, error) {
	return sdk.Dial(ctx, sdk.Config{Endpoints: endpoints})
}
