//go:build unix

package child

// runningGuards holds the process IDs of the guards that this process has started and not waited for. It is guarded by startMu, so a
// guard that a scan of the process table has found is always listed by the time the scan looks it up.
var runningGuards = map[int]bool{}

// maxProbes limits the commands of this process that get a signalProbe. Hundreds of probes would delay the reaction to an outage.
const maxProbes = 32

func forgetGuard(pid int) {
	startMu.Lock()
	defer startMu.Unlock()
	delete(runningGuards, pid)
}
