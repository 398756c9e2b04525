package outcomes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// A crontab has keptLines that are equal on both machines, and as many lines whose commands differ.
	keptLines = 4
	// holderFaultTime exceeds the TTL, and ends within the grace time, in which a former holder would still catch up.
	holderFaultTime = 20 * time.Second
)

// holderFaults start a fault on a machine, and return the function that ends it.
var holderFaults = map[string]func(m *crontabMachine) (end func()){
	"killed": func(m *crontabMachine) func() {
		m.kill()
		return m.start
	},
	"frozen": func(m *crontabMachine) func() {
		frozen := freeze(m.cmd.Process.Pid)
		return func() { signalAll(frozen, syscall.SIGCONT) }
	},
	"cut-off": func(m *crontabMachine) func() {
		m.link.SetMode(faultproxy.Stall)
		return func() { m.link.SetMode(faultproxy.Forward) }
	},
}

// TestNamedCrontabOutlivesItsHolder breaks the holder of a crontab at a due time, in the middle of a deploy. No line may run twice. An
// unchanged line may lack that run only if its job reports a failure, and every line must run at the next due time.
func TestNamedCrontabOutlivesItsHolder(t *testing.T) {
	tier.Require(t, tier.Rules, "it waits for three due times")
	testenv.RequireSpareCPU(t, "the standby must take over within the grace time")
	bed := &testbed{env: append(os.Environ(), "TZ=UTC")}
	var err error
	bed.binary, err = cluster.Build(t.Context(), t.TempDir())
	must(t, err)
	bed.startNode(t)
	// The lines run once before the fault, because a job that has never run would wait for the end of the edited lines' runs.
	due := time.Now().Add(10 * time.Second).Truncate(time.Minute).Add(2 * time.Minute)
	var rows sync.WaitGroup
	for _, mode := range []string{"file", "directory"} {
		for name, startFault := range holderFaults {
			rows.Go(func() {
				t.Run(mode+"-"+name, func(t *testing.T) {
					if mode == "directory" {
						testenv.RequireRoot(t, "it runs lines as another user")
					}
					c := &namedCrontab{t: t, bed: bed, name: mode + "/" + name, hasUsers: mode == "directory"}
					c.breakHolder(due, startFault)
				})
			})
		}
	}
	rows.Wait()
}

// A namedCrontab is a running row. Its resource is a file, to which each run appends a line.
type namedCrontab struct {
	t        *testing.T
	bed      *testbed
	name     string
	hasUsers bool
	resource string
}

// A lineRun is a line of the resource.
type lineRun struct {
	line, job, machine, user string
	due, started             time.Time
}

func (c *namedCrontab) breakHolder(due time.Time, startFault func(*crontabMachine) func()) {
	t := c.t
	resource, err := os.CreateTemp("", "runs") // Other users cannot enter the test's directory.
	must(t, err)
	defer os.Remove(resource.Name())
	must(t, resource.Chmod(0o666))
	must(t, resource.Close())
	c.resource = resource.Name()

	holder := c.startMachine("old", "now runs the crontab")
	standby := c.startMachine("new", "standing by")
	time.Sleep(time.Until(due))
	c.await("the first run of an edited line", func() bool { // The holder starts the lines over a second, so most are still to come.
		return slices.ContainsFunc(c.runsFor(due), func(r lineRun) bool { return strings.HasPrefix(r.line, "edited") })
	})
	broken := time.Now()
	endFault := startFault(holder)
	c.await("the takeover", func() bool { return strings.Contains(standby.readLog(), "now runs the crontab") })
	t.Logf("the standby took over %.1f s after the fault", time.Since(broken).Seconds())
	time.Sleep(time.Until(broken.Add(holderFaultTime)))
	endFault()
	next := due.Add(time.Minute)
	time.Sleep(time.Until(next))
	c.await("a run of each line at the next due time", func() bool { return len(c.runsFor(next)) >= 2*keptLines })
	c.await("the end of all alerts", func() bool {
		_, err := c.bed.run(t.Context(), c.bed.binary, "jobs", "ls", "--check", c.name+"/")
		return err == nil
	})

	for _, later := range c.runsFor(next) {
		if later.machine != "new" || (c.hasUsers && later.user != "daemon") {
			t.Errorf("%s ran on the %s machine as %s, want the new holder and the line's user", later.line, later.machine, later.user)
		}
		if n := countRuns(c.runsFor(next), later.line); n != 1 {
			t.Errorf("%s ran %d times after the fault, want once", later.line, n)
		}
		switch n := countRuns(c.runsFor(due), later.line); {
		case n > 1:
			t.Errorf("%s ran %d times for the due time of the fault, want at most once", later.line, n)
		case n == 0 && strings.HasPrefix(later.line, "kept") && !c.hasFailedRun(later.job, due):
			t.Errorf("%s has neither run for the due time of the fault nor recorded a failure, want one of both", later.line)
		}
	}
	runs := c.runsFor(due)
	if i := slices.IndexFunc(runs, func(r lineRun) bool { return r.machine == "new" }); i >= 0 {
		t.Logf("the standby's first run started %.1f s after the fault; %d of %d lines ran for that due time",
			runs[i].started.Sub(broken).Seconds(), len(runs), 2*keptLines)
	}
}

func countRuns(runs []lineRun, line string) int {
	return len(slices.DeleteFunc(runs, func(r lineRun) bool { return r.line != line }))
}

// runsFor returns the runs for a due time, in their order.
func (c *namedCrontab) runsFor(due time.Time) (runs []lineRun) {
	text, err := os.ReadFile(c.resource)
	must(c.t, err)
	for line := range strings.Lines(string(text)) {
		var r lineRun
		var period string
		var nanos int64
		_, err := fmt.Sscan(line, &r.line, &r.job, &r.machine, &r.user, &period, &nanos)
		must(c.t, err)
		r.started = time.Unix(0, nanos)
		r.due, err = time.Parse(time.RFC3339, period)
		must(c.t, err)
		if r.due.Equal(due) {
			runs = append(runs, r)
		}
	}
	return runs
}

func (c *namedCrontab) hasFailedRun(job string, due time.Time) bool {
	kv, err := c.bed.admin.Get(c.t.Context(), once.Key(job))
	must(c.t, err)
	record, err := once.Parse(kv.Value)
	must(c.t, err)
	return slices.ContainsFunc(record.Runs, func(r once.Run) bool { return r.Begin.Equal(due) && !r.Succeeded() })
}

func (c *namedCrontab) await(what string, isReached func() bool) {
	for began := time.Now(); !isReached(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			c.t.Fatalf("waited in vain for %s", what)
		}
	}
}

// A crontabMachine is a replica with its own version of the crontab, and its own link to the node.
type crontabMachine struct {
	crontab *namedCrontab
	path    string // of the file or the directory
	log     *os.File
	link    *faultproxy.Proxy
	cmd     *exec.Cmd
}

// startMachine starts a replica, and waits for a text in its log.
func (c *namedCrontab) startMachine(version, logText string) *crontabMachine {
	dir := c.t.TempDir()
	m := &crontabMachine{crontab: c, path: filepath.Join(dir, "crontab"), link: faultproxy.To(c.t, c.bed.endpoint)}
	file, start := m.path, "* * * * * "
	if c.hasUsers {
		must(c.t, os.Mkdir(m.path, 0o755))
		file, start = filepath.Join(m.path, "shop"), start+"daemon "
	}
	record := " $CONCH_LOCK $MACHINE $(id -un) $CONCH_PERIOD $(date +\\%s\\%N) >>" + c.resource
	text := "MACHINE=" + version + "\n"
	for i := range keptLines {
		text += fmt.Sprintf("%secho kept-%c%s\n", start, 'a'+i, record)
		text += fmt.Sprintf("%secho edited-%c%s; : %s\n", start, 'a'+i, record, version)
	}
	must(c.t, os.WriteFile(file, []byte(text), 0o644))
	var err error
	m.log, err = os.Create(filepath.Join(dir, "log"))
	must(c.t, err)
	m.start()
	c.t.Cleanup(func() {
		m.kill()
		m.log.Close()
		if c.t.Failed() {
			c.t.Logf("the log of the %s machine:\n%s", version, m.readLog())
		}
	})
	c.await("the log line "+logText, func() bool { return strings.Contains(m.readLog(), logText) })
	return m
}

func (m *crontabMachine) readLog() string {
	text, _ := os.ReadFile(m.log.Name())
	return string(text)
}

func (m *crontabMachine) start() {
	c := m.crontab
	m.cmd = exec.Command(c.bed.binary, "cron", "--crontab-name", c.name, m.path)
	m.cmd.Env = slices.Concat(c.bed.env, []string{"CONCH_ENDPOINTS=" + m.link.Address()})
	m.cmd.Stderr, m.cmd.SysProcAttr = m.log, cluster.ProcessAttributes()
	must(c.t, m.cmd.Start())
}

// kill ends the replica with its calls and commands, as a crash of the machine does.
func (m *crontabMachine) kill() {
	if m.cmd.ProcessState == nil {
		signalAll(freeze(m.cmd.Process.Pid), syscall.SIGKILL)
		_ = m.cmd.Wait() // The process was killed.
	}
}

// freeze stops a process and its descendants, and returns their IDs.
func freeze(pid int) []int {
	frozen := []int{pid}
	signalAll(frozen, syscall.SIGSTOP)
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		children, _ := os.ReadFile(list) // The thread may have ended.
		for word := range strings.FieldsSeq(string(children)) {
			if child, err := strconv.Atoi(word); err == nil {
				frozen = append(frozen, freeze(child)...)
			}
		}
	}
	return frozen
}

func signalAll(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // The process may have exited.
	}
}
