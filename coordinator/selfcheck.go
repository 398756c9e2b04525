package coordinator

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/damage"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/internal/health"
)

// minFreeBytesToStart is the free space below which a node is not expected to start. A start rewrites several small files.
const minFreeBytesToStart = 1 << 20

// selfChecker checks the node's own files on request, one check at a time. A write proof needs a check that is as new as the proof,
// because a replica can sync writes to a file that was just deleted.
type selfChecker struct {
	running atomic.Bool
	last    atomic.Pointer[selfCheck]
}

// selfCheck is the immutable result of one check.
type selfCheck struct {
	startedAt          time.Time
	restartProblems    []string
	damage             []damage.Finding
	handshakesBackedUp bool
}

// requestSelfCheck returns the last finished check or nil, and starts the next check. It must be called on the loop of the default cell.
func (cs *cellRegistry) requestSelfCheck() *selfCheck {
	c := &cs.selfCheck
	if idle := c.running.CompareAndSwap(false, true); idle {
		cs.defaultCell.loop.Go(func(context.Context) {
			defer c.running.Store(false)
			c.last.Store(cs.checkSelf())
		})
	}
	return c.last.Load()
}

// checkSelf blocks while the disk hangs.
func (cs *cellRegistry) checkSelf() *selfCheck {
	s, result := cs.defaultCell, &selfCheck{startedAt: time.Now()}
	result.handshakesBackedUp = s.cfg.handshakesBackedUp != nil && s.cfg.handshakesBackedUp()
	if s.cfg.damage != nil {
		result.damage = s.cfg.damage.own.CheckNow()
	}
	for _, f := range result.damage {
		result.restartProblems = append(result.restartProblems, f.Text)
	}
	total, free := sysinfo.DiskSpace(s.cfg.DataDir)
	if (total != 0 && free < minFreeBytesToStart) || s.nodeState() == peers.DiskFull {
		result.restartProblems = append(result.restartProblems, health.DiskIsFull)
	}
	if subject, found := s.cfg.certificates.ExpiredCA(); found {
		result.restartProblems = append(result.restartProblems, fmt.Sprintf("its CA %.100q has expired", subject))
	} else if expiry := s.cfg.certExpiry(); expiry != 0 && expiry <= time.Now().UnixMilli() {
		result.restartProblems = append(result.restartProblems, "its certificate has expired")
	}
	return result
}

// addTo adds the results that concern a cell to the proof of its replica. c may be nil.
func (c *selfCheck) addTo(proof *api.WriteProof, cell string) {
	if c == nil {
		return
	}
	proof.CheckedAgeMs = proofAgeMillis(time.Since(c.startedAt))
	for _, f := range c.damage {
		if f.Affects(cell) {
			proof.Damage = f.Text
			break
		}
	}
	if cell == DefaultCell {
		proof.RestartProblems, proof.HandshakesBackedUp = c.restartProblems, c.handshakesBackedUp
	}
}
