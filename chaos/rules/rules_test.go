//go:build unix

package rules

import (
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	maxRunningCells = 36
	// startInterval spreads the starts of the cells, which need more CPU than the rest of the test.
	startInterval = 600 * time.Millisecond
)

func TestMain(m *testing.M) {
	testenv.Reset()
	os.Exit(m.Run())
}

// TestAllClientsFollowTheRules runs the cells side by side. They mostly wait, so they do not use t.Parallel, which would run only a few
// at a time.
func TestAllClientsFollowTheRules(t *testing.T) {
	tier.Require(t, tier.Rules, "it waits for about four minutes")
	testenv.RequireIdle(t, "the clients have the default TTL and timeouts")
	tools := newToolbox(t)
	slots := make(chan struct{}, maxRunningCells)
	starts := time.NewTicker(startInterval)
	defer starts.Stop()
	var cells sync.WaitGroup
	for _, r := range matrix {
		for _, c := range clients {
			if slices.Contains(r.omits.clients, c) {
				continue
			}
			slots <- struct{}{}
			started := make(chan bool, 2) // true if the cell runs, and false if the -run flag leaves it out
			cells.Go(func() {
				t.Run(r.name+"/"+string(c), func(t *testing.T) {
					started <- true
					differs := slices.Contains(r.differs.clients, c)
					if differs {
						t.Log("this client differs:", r.differs.reason)
					}
					cell := startCell(t, tools, c, differs)
					cell.isDelayed = slices.Contains(r.delays.clients, c)
					r.run(cell)
				})
				started <- false
				<-slots
			})
			if <-started {
				<-starts.C
			}
		}
	}
	cells.Wait()
}
