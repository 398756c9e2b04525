package sim

import "fmt"

// floorCheck checks that a request sees everything that any client had seen before.
type floorCheck struct{ newest uint64 }

// seen notes a revision that a client has seen.
func (c *floorCheck) seen(revision uint64) { c.newest = max(c.newest, revision) }

// answered judges the revision of an answer; floor was the newest one when the request was sent.
func (c *floorCheck) answered(what string, revision, floor uint64) error {
	if revision < floor {
		return fmt.Errorf("%s, sent after revision %d was seen, was answered at revision %d", what, floor, revision)
	}
	return nil
}
