package run

import (
	"sync"
	"time"
)

// commandsPerMargin is how many commands two cores can kill within lockDelayMargin, as measured by bench/stop.
const commandsPerMargin = 256

// killTimePerCommand is the time that each further command needs.
const killTimePerCommand = 4 * time.Millisecond

// commandCounter counts the running commands of this process, which can all lose their locks at once.
type commandCounter struct {
	mu      sync.Mutex
	running int
	warned  bool
}

// add counts a command that must be dead within margin after SIGKILL is due. It returns the number of running commands, and whether
// that number is too large for the first time.
func (c *commandCounter) add(margin time.Duration) (running int, warn bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running++
	warn = !c.warned && c.running > commandsPerMargin+int(max(margin-lockDelayMargin, 0)/killTimePerCommand)
	c.warned = c.warned || warn
	return c.running, warn
}

func (c *commandCounter) remove() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
}

// countCommand counts the holder's command until done is called. It warns once if the lock delay is too short to kill all commands.
func (s *holder) countCommand() (done func()) {
	if running, warn := s.program.commands.add(s.lockDelay - s.request.gracePeriod(s.lockDelay)); warn {
		s.program.PrintAlways("this worker runs more than %d commands, and may not kill all of them within the lock delay: "+
			"add workers, or set --lock-delay to %v plus %v for each command above %d",
			running-1, s.request.KillAfter+lockDelayMargin, killTimePerCommand, commandsPerMargin)
	}
	return s.program.commands.remove
}
