//go:build linux && !portable_supervisor

package child

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// descendants lists the living descendants of this process, parents first. It omits the running guards and their processes.
func descendants() []proc { return descendantsOf(os.Getpid()) }

// descendantsOf is like descendants for the subreaper root. It reads only the entries of root's own processes in /proc, unless the
// kernel lacks CONFIG_PROC_CHILDREN or the processes change too fast.
func descendantsOf(root int) []proc {
	if _, err := os.Stat("/proc/thread-self/children"); err == nil {
		if found, ok := walkUntilStable(root, readChildren); ok {
			return found
		}
	}
	return scanDescendants(root)
}

// scanDescendants is descendantsOf by a scan of the whole process table.
func scanDescendants(root int) []proc {
	byParent := processesByParent()
	return livingProcesses(walkTree(root, func(parent int) (children []int) {
		for _, p := range byParent[parent] {
			children = append(children, p.pid)
		}
		return children
	}))
}

// maxTreeWalks limits the attempts to get a consistent list of descendants.
const maxTreeWalks = 8

// walkUntilStable walks the tree until two walks agree. One walk can miss a process whose parent or sibling exits meanwhile.
func walkUntilStable(root int, childrenOf func(pid int) []int) (found []proc, ok bool) {
	previous := walkTree(root, childrenOf)
	for range maxTreeWalks - 1 {
		current := walkTree(root, childrenOf)
		if slices.Equal(previous, current) {
			return livingProcesses(current), true
		}
		previous = current
	}
	return nil, false
}

// walkTree returns the IDs of root and its descendants, parents first, without the running guards and their processes.
func walkTree(root int, childrenOf func(pid int) []int) []int {
	pids, seen := []int{root}, map[int]bool{root: true}
	for i := 0; i < len(pids); i++ {
		children := childrenOf(pids[i])
		if pids[i] == os.Getpid() {
			children = withoutRunningGuards(children)
		}
		for _, pid := range children {
			if !seen[pid] { // A process that is reparented during the walk can appear twice.
				pids, seen[pid] = append(pids, pid), true
			}
		}
	}
	return pids
}

// livingProcesses looks up the descendants in a result of walkTree. It omits an ID that a process outside the tree has reused.
func livingProcesses(tree []int) (out []proc) {
	inTree := map[int]bool{tree[0]: true}
	for _, pid := range tree[1:] {
		if p, ok := readProc(pid); ok && inTree[p.parent] {
			inTree[pid] = true
			if !p.zombie {
				out = append(out, p)
			}
		}
	}
	return out
}

// readChildren returns the IDs of the children of all threads of a process.
func readChildren(pid int) (children []int) {
	tasks := "/proc/" + strconv.Itoa(pid) + "/task/"
	for _, thread := range listIDs(tasks) {
		text, _ := readProcFile(tasks+strconv.Itoa(thread)+"/children", nil) // The thread may have exited.
		for field := range bytes.FieldsSeq(text) {
			if child, err := strconv.Atoi(string(field)); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

// sendSignal sends sig to p, and never to a later process with the same ID. It returns EPERM if signaling p is not permitted,
// and ESRCH if p has exited.
func (p proc) sendSignal(sig unix.Signal) error {
	fd, err := unix.PidfdOpen(p.pid, 0)
	if err == unix.ENOSYS || err == unix.EPERM { // The kernel is too old for pidfd, or a sandbox forbids it.
		return unix.Kill(p.pid, sig)
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if current, ok := readProc(p.pid); !ok || current.startTicks != p.startTicks {
		return unix.ESRCH
	}
	return unix.PidfdSendSignal(fd, sig, nil, 0)
}

// killDescendants kills all descendants of this process, and calls onExit for each child that it reaps. left is true if some
// survive, because signaling them is not permitted or they are stuck in the kernel.
//
// A process cannot fork after SIGKILL, so one round misses only the processes that were forked between the scan and the signal.
// This process adopts them when their parents die, and runs another round after every death.
func killDescendants(onExit func(pid int, status unix.WaitStatus)) (killed, left bool) {
	progress := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		began, signaled, living := time.Now(), false, descendants()
		for _, p := range living {
			if p.sendSignal(unix.SIGKILL) == nil {
				killed, signaled = true, true
			}
		}
		// Scanning hundreds of processes takes longer than killing them, so pause to reap many of them per round.
		time.Sleep(max(pause, time.Since(began)))
		reaped, left := reapDead(onExit)
		switch {
		case !left:
			return killed, false
		case !signaled && hasRunningGuards() && len(descendants()) == 0: // The remaining children belong to other commands.
			return killed, false
		case reaped:
			progress, pause = time.Now(), time.Millisecond
		case !signaled && len(living) > 0, time.Since(progress) > unkillableTimeout: // A zombie's other threads may still be exiting.
			return killed, true
		}
	}
}

// reapDead reaps all children that have exited. left is false if no children remain.
func reapDead(onExit func(pid int, status unix.WaitStatus)) (reaped, left bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		switch {
		case err == unix.EINTR:
		case err != nil: // ECHILD
			return reaped, false
		case pid == 0: // The remaining children are still running.
			return reaped, true
		default:
			onExit(pid, status)
			reaped = true
		}
	}
}

// findProcess looks up a process by its ID. ok is false if the process no longer exists.
func findProcess(pid int) (p proc, ok bool) { return readProc(pid) }

// effectiveUserID returns the numeric ID of a process's effective user, or "" if it is unknown.
func effectiveUserID(pid int) string {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	_, ids, _ := bytes.Cut(status, []byte("\nUid:\t"))
	ids, _, _ = bytes.Cut(ids, []byte("\n"))
	f := bytes.Fields(ids) // real, effective, …
	if len(f) < 2 {
		return ""
	}
	return string(f[1])
}

func withoutRunningGuards(pids []int) []int {
	startMu.Lock()
	defer startMu.Unlock()
	return slices.DeleteFunc(pids, func(pid int) bool { return runningGuards[pid] })
}

func hasRunningGuards() bool {
	startMu.Lock()
	defer startMu.Unlock()
	return len(runningGuards) > 0
}
