package cell

import "github.com/conch-lock/conch/coordinator/machine"

// SetDisksFull is called by the leader's replica before Propose. While full is set, the logs have only their reserve left, and
// Propose returns only keep-alives and commands that release something. All other commands go back to the nodes that submitted
// them, which dispatch them again unless [Config.Refuses] ends them.
func (c *Cell) SetDisksFull(full bool) { c.disksFull = full }

// returnAllButReleases removes the commands that release nothing from the leader's queues, and reports whether there were any.
func (c *Cell) returnAllButReleases() (returned bool) {
	var releases []byte
	for commands := c.proposalQueue; len(commands) > 0; {
		one, rest, err := machine.Split(commands)
		if err != nil {
			break
		}
		whole := commands[:len(commands)-len(rest)]
		commands = rest
		if cmd, err := machine.Decode(one); err == nil && cmd.Op.Relieves() {
			releases = append(releases, whole...)
			continue
		}
		c.returnUnproposed(whole)
		returned = true
	}
	c.proposalQueue = releases
	expensive := c.throttle.queue
	c.throttle.queue, c.throttle.costs, c.throttle.totalCost = nil, nil, 0
	c.returnUnproposed(expensive)
	return returned || len(expensive) > 0
}

// refusal returns the reason why a held request must not be dispatched again, or nil.
func (c *Cell) refusal(op machine.Op) error {
	if c.cfg.Refuses == nil {
		return nil
	}
	return c.cfg.Refuses(op)
}
