package load_test

import (
	"context"
	"math"
	"testing"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
)

// databaseCluster has a database file of 7 MB, and records how it is compacted.
type databaseCluster struct {
	system.Cluster
	keptRevisions int64
}

func (c *databaseCluster) NonResidentBytes(context.Context) (int64, error) { return 7e6, nil }

func (c *databaseCluster) KeepRevisions(_ context.Context, revisions int64) error {
	c.keptRevisions = revisions
	return nil
}

func TestChurnCompactsAndCountsDatabaseFile(t *testing.T) {
	ctx, sys, servers, _ := startMemorySystem(t, 0, 1)
	cluster := &databaseCluster{Cluster: servers}
	samples, err := load.Churn(ctx, cluster, sys, 0, 800)
	if err != nil {
		t.Fatal(err)
	}
	if len(samples) != 4 {
		t.Fatalf("Churn returned %d samples, want two for each of two windows", len(samples))
	}
	if file := samples[3].Value - samples[2].Value; math.Abs(file-7) > 0.001 {
		t.Errorf("the database file adds %v MB, want 7", file)
	}
	if cluster.keptRevisions != 500_000 {
		t.Errorf("the cluster was compacted to %d revisions, want 500,000", cluster.keptRevisions)
	}
}
