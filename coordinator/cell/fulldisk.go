package cell

import "github.com/conch-lock/conch/coordinator/machine"

// SetDisksFull is called by the leader's replica before Propose. While full is set, the logs have only their reserve left, and
// Propose returns only keep-alives and the commands that may use the reserve. All other commands go back to the nodes that submitted
// them, which dispatch them again unless [Config.Rejects] ends them.
func (c *Cell) SetDisksFull(full bool) { c.disksFull = full }

// mayUseReserve reports whether a command is proposed while the disks are full. Besides releases, these are two small commands: a
// backup and a membership change each wait for an audit event, and a client with a password needs a login to keep its session.
func mayUseReserve(op machine.Op) bool {
	switch op.(type) {
	case *machine.RecordAudit, *machine.Login:
		return true
	}
	return op.FreesResources()
}

// returnDeferrable removes the commands that may not use the reserve from the leader's queues, and reports whether there were any.
func (c *Cell) returnDeferrable() (returned bool) {
	var urgent []byte
	for commands := c.proposalQueue; len(commands) > 0; {
		one, rest, err := machine.Split(commands)
		if err != nil {
			break
		}
		whole := commands[:len(commands)-len(rest)]
		commands = rest
		if cmd, err := machine.Decode(one); err == nil && mayUseReserve(cmd.Op) {
			urgent = append(urgent, whole...)
			continue
		}
		c.returnUnproposed(whole)
		returned = true
	}
	c.proposalQueue = urgent
	expensive := c.throttle.queue
	c.throttle.queue, c.throttle.costs, c.throttle.totalCost = nil, nil, 0
	c.returnUnproposed(expensive)
	return returned || len(expensive) > 0
}

// rejection returns the reason why a held request must not be dispatched again, or nil.
func (c *Cell) rejection(op machine.Op) error {
	if c.cfg.Rejects == nil || mayUseReserve(op) {
		return nil
	}
	return c.cfg.Rejects(op)
}
