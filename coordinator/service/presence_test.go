package service

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/apierror"
)

func TestPresenceReportsResumeAfterEventLoopHasDroppedRound(t *testing.T) {
	n := newNode(t, 0)
	p := n.service.sessionStreams.presence
	p.noteClosed(1)
	if len(n.inbox) != 1 {
		t.Fatalf("a closed stream submitted %d items, want 1", len(n.inbox))
	}
	RejectItems(n.inbox, apierror.Overloaded("full"))
	n.inbox = nil
	n.service.Tick()
	n.runUntilIdle()
	if len(p.pending) != 0 {
		t.Errorf("the sessions %v are still pending after a tick, want none", p.pending)
	}
}
