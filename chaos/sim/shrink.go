package sim

import (
	"errors"
	"time"
)

// Shrinker makes a failing run smaller, as long as the run still violates the same property.
type Shrinker struct {
	Runs int // at most; default 400
	run  func(Config) error
	left int
	best *Violation
}

// Shrink searches for a smaller run that still fails: a shorter run, with fewer faults, clients, nodes, workloads and versions.
func (s Shrinker) Shrink(v *Violation) *Violation {
	if s.run == nil {
		s.run = func(c Config) error {
			_, err := Run(c)
			return err
		}
	}
	s.left = s.Runs
	if s.left == 0 {
		s.left = 400
	}
	s.best = v
	s.shrinkLength()
	s.shrinkFaults()
	s.shrinkClients()
	s.shrinkNodes()
	s.shrinkLinks()
	s.shrinkWork()
	s.shrinkVersions()
	s.shrinkFaults()
	s.shrinkLength()
	return s.best
}

// tryConfig runs a config and keeps it if it fails in the same way.
func (s *Shrinker) tryConfig(c Config) bool {
	if s.left <= 0 {
		return false
	}
	s.left--
	c.Log = nil
	var v *Violation
	if !errors.As(s.run(c), &v) || v.Property != s.best.Property {
		return false
	}
	v.Config = c
	s.best = v
	return true
}

// shrinkLength ends the run right after its failure, which changes nothing before the failure. If the run fails after the faults
// heal, it tries a shorter phase of faults.
func (s *Shrinker) shrinkLength() {
	c := s.best.Config.withDefaults()
	c.Nodes, c.Clients = s.best.Config.Nodes, s.best.Config.Clients
	if s.best.At < c.Length {
		c.Length = s.best.At.Truncate(time.Millisecond) + time.Millisecond
		s.tryConfig(c)
		return
	}
	for part := c.Length / 2; part > 100*time.Millisecond; part /= 2 {
		for c.Length > part && s.left > 0 {
			shorter := c
			shorter.Length -= part
			if !s.tryConfig(shorter) {
				break
			}
			c = shorter
		}
	}
}

// shrinkFaults removes as many planned faults as possible: halves first, then ever smaller parts.
func (s *Shrinker) shrinkFaults() {
	only := s.best.Config.Only
	if only == nil {
		only = []int{}
		_, plan := s.best.Config.faultPlan()
		for i, p := range plan {
			if p.at <= s.best.At {
				only = append(only, i)
			}
		}
	}
	for size := len(only); size >= 1; size /= 2 {
		for at := 0; at < len(only) && s.left > 0; {
			c := s.best.Config
			c.Only = append(append([]int{}, only[:at]...), only[min(at+size, len(only)):]...)
			if s.tryConfig(c) {
				only = c.Only
			} else {
				at += size
			}
		}
	}
}

func (s *Shrinker) shrinkClients() {
	for n := 1; n < s.best.Config.withDefaults().Clients; n++ {
		c := s.best.Config
		c.Clients = n
		if s.tryConfig(c) {
			return
		}
	}
}

func (s *Shrinker) shrinkNodes() {
	for n := 1; n < s.best.Config.withDefaults().Nodes; n += 2 {
		c := s.best.Config
		c.Nodes = n
		if s.tryConfig(c) {
			return
		}
	}
}

// shrinkLinks tries a distant run with near nodes. Otherwise it names the distance, which a run with a given workload does not draw.
func (s *Shrinker) shrinkLinks() {
	c := s.best.Config
	if set, _ := c.faultPlan(); set.links != Distant {
		return
	}
	c.Links = Near
	if !s.tryConfig(c) {
		s.best.Config.Links = Distant
	}
}

// shrinkVersions tries the run with the current version on all nodes.
func (s *Shrinker) shrinkVersions() {
	c := s.best.Config
	c.Versions = AllCurrent
	s.tryConfig(c)
}

// shrinkWork tries the run with fewer workloads.
func (s *Shrinker) shrinkWork() {
	set, _ := s.best.Config.faultPlan()
	left := set.work
	for k := Work(1); k < works; k <<= 1 {
		if left&k != 0 && left != k {
			c := s.best.Config
			c.Work = left &^ k
			if s.tryConfig(c) {
				left = c.Work
			}
		}
	}
}
