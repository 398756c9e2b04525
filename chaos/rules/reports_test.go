//go:build unix

package rules

import (
	"syscall"
	"time"
)

const rejection = "reject|denied|permission|credential|token|authenticated|may not"

func candidateDenied(c *cell) {
	c.enableAuth()
	c.issueToken()
	expectRetryAfterRejection(c, c.grantRole)
}

func revokedBeforeStart(c *cell) {
	c.enableAuth()
	c.grantRole()
	c.revoke(c.issueToken())
	expectRetryAfterRejection(c, func() { c.issueToken() })
}

// expectRetryAfterRejection checks that a new candidate warns, and leads after the repair. A client that differs fails instead.
func expectRetryAfterRejection(c *cell, repair func()) {
	worker := c.start("lead", "steps", 0)
	if c.differs {
		worker.expectEver(ended + "error")
		return
	}
	worker.expectEver(c.warning(""))
	worker.forbid(working, time.Time{}, "the cluster rejects the candidate")
	repair()
	worker.expect(working, time.Now(), retryTime)
}

func revokedWhileLeading(c *cell) {
	c.enableAuth()
	c.grantRole()
	token := c.issueToken()
	worker := c.startHolder("lead", "steps")
	successor := c.startSuccessor("lead", 1)
	revoked := c.revoke(token)
	next := successor.expect(working, revoked, afterExpiry)
	worker.expect(c.warning(rejection), revoked, afterExpiry+retryTime)
	c.issueToken()
	worker.forbid(working, next.at, "the successor had started")
	worker.expect(working, successor.signal(syscall.SIGTERM), retryTime)
}

func revokedWhileWaiting(c *cell) {
	c.enableAuth()
	c.grantRole()
	token := c.issueToken()
	rival, worker := c.startQueued("lead", "steps", 0)
	worker.expect(c.warning(rejection), c.revoke(token), afterExpiry+retryTime)
	c.awaitQueue("lead", name, 0)
	c.issueToken()
	worker.expect(working, rival.signal(syscall.SIGTERM), retryTime)
}

func candidateLogs(c *cell) {
	standby, elected := "INFO.*standby.*"+rivalHost, "INFO.*elected"
	if c.client == command {
		standby, elected = "^conch.*"+rivalHost, "^conch.*(elected|lead)"
	}
	rival, worker := c.startQueued("lead", "steps", 0)
	worker.expectEver(standby)
	worker.expect(elected, rival.signal(syscall.SIGTERM), atOnce)
	worker.expectEver(working)
	worker.expect(c.warning("lost"), c.depose("lead"), atOnce)
}

// lockBesideLeader checks that the call fails with an error that no program takes for "skip". A client that differs reports a busy lock.
func lockBesideLeader(c *cell) {
	c.startRival("lead", name).expectEver(working)
	worker := c.start("lock", "brief", 0)
	worker.expectEver(ended)
	worker.forbid(working, time.Time{}, "another process leads the election of that name")
	if c.differs {
		worker.expectEver(ended + "not-granted")
	} else {
		worker.expectEver(ended + "error.*rename")
	}
}

func candidateBesideLock(c *cell) {
	c.startRival("lock", name).expectEver(working)
	began := time.Now()
	worker := c.startHolder("lead", "steps")
	worker.expect(c.warning(`\block\b`), began, time.Since(began)+atOnce)
}
