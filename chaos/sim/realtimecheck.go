package sim

import "fmt"

// realTimeCheck checks that a response is at least as new as any revision that a client had seen when the request was sent.
type realTimeCheck struct{ newest uint64 }

// recordSeen records a revision that a client has seen.
func (c *realTimeCheck) recordSeen(revision uint64) { c.newest = max(c.newest, revision) }

// checkResponse checks the revision of a response. floor is the newest revision that was seen when the request was sent.
func (c *realTimeCheck) checkResponse(what string, revision, floor uint64) error {
	if revision < floor {
		return fmt.Errorf("%s, sent after revision %d was seen, was answered at revision %d", what, floor, revision)
	}
	return nil
}
