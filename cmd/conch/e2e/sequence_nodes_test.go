//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/testkit/cluster"
)

// This file has the procedures of a sequence that start and stop nodes.

const (
	// browserHost is the only name in the certificate for browsers.
	browserHost = "locks.example"
	noRejoin    = "rejoin = false"
)

// sequenceMachine is a directory and a loopback address, with at most one process.
type sequenceMachine struct {
	name, dir, host string
	firstList       []string // the hosts in the machine's first command
	edits           []string // the lines that the operator has written into the settings
	hasCertificate  bool

	process *exec.Cmd
	exited  chan struct{}
}

func (m *sequenceMachine) String() string { return m.name + "=" + m.host }

func (m *sequenceMachine) hasExited() bool {
	select {
	case <-m.exited:
		return true
	default:
		return false
	}
}

// sequenceBackup is the state that a restore brings back.
type sequenceBackup struct {
	historyHours int
	validTokens  []*sequenceURL
}

func (s *sequence) newMachine(name string) *sequenceMachine {
	s.machineCount++
	m := &sequenceMachine{name: name, dir: fmt.Sprint("m", s.machineCount), host: fmt.Sprint("127.0.0.", s.machineCount+1)}
	s.t.Cleanup(func() {
		if m.process != nil {
			_ = m.process.Process.Kill()
			<-m.exited
		}
		log := s.logOf(m)
		if strings.Contains(log, "\npanic: ") {
			s.t.Errorf("%v has panicked, want no crash", m)
		}
		if s.t.Failed() {
			s.t.Logf("the output of %v ends with:\n%s", m, log[max(0, len(log)-4<<10):])
		}
	})
	return m
}

func (s *sequence) logOf(m *sequenceMachine) string { return fileText(s.dir, m.dir+".log") }

func (s *sequence) clientAddress(m *sequenceMachine) string {
	return fmt.Sprint(m.host, ":", s.ports[0])
}

func (s *sequence) peerAddress(m *sequenceMachine) string { return fmt.Sprint(m.host, ":", s.ports[1]) }

func (s *sequence) hostList() (hosts []string) {
	for _, m := range s.machines {
		hosts = append(hosts, m.host)
	}
	return hosts
}

func (s *sequence) endpoints() []string { return *s.backends.Load() }

// setMembers updates the model and the proxies.
func (s *sequence) setMembers(machines []*sequenceMachine) {
	s.machines = machines
	var endpoints []string
	for _, m := range machines {
		endpoints = append(endpoints, s.clientAddress(m))
	}
	s.backends.Store(&endpoints)
}

func (s *sequence) launch(m *sequenceMachine, cmd *exec.Cmd) {
	log, err := os.OpenFile(filepath.Join(s.dir, m.dir+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(s.t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must(s.t, cmd.Start())
	exited := make(chan struct{})
	m.process, m.exited = cmd, exited
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
}

// setUp starts conch init or conch join.
func (s *sequence) setUp(verb string, m *sequenceMachine, secret string, hosts []string) {
	s.note("%s on %v: %s", verb, m, strings.Join(hosts, " "))
	if m.firstList == nil {
		m.firstList = hosts
	}
	s.launch(m, s.command(s.t.Context(), verb, m.dir, m.name, secret, hosts))
}

// serve starts a node as the packaged service does.
func (s *sequence) serve(m *sequenceMachine) {
	cmd := exec.CommandContext(s.t.Context(), s.program, "serve", "--config", m.dir+"/conch.toml")
	cmd.Dir, cmd.SysProcAttr = s.dir, cluster.ProcessAttributes()
	s.launch(m, cmd)
}

func (s *sequence) stop(m *sequenceMachine, signal syscall.Signal) {
	must(s.t, m.process.Process.Signal(signal))
	mustReceive(s.t, "the exit of "+m.String(), m.exited)
}

// awaitNodes waits until a machine reports the given number of healthy nodes. conch status --check must fail if a restored node is
// still without the other machines, and pass otherwise.
func (s *sequence) awaitNodes(m *sequenceMachine, count int) {
	want, wantCode := fmt.Sprintf("%d of %[1]d node", count), 0
	if count < len(s.machines) {
		wantCode = 1
	}
	waitForSuccess(s.t, fmt.Sprintf("%ss to be healthy on %v", want, m), func() error {
		if m.hasExited() {
			s.t.Fatalf("%v has ended with %v, want a running node", m, m.process.ProcessState)
		}
		if fileText(s.dir, m.dir, "conch.toml") == "" {
			return os.ErrNotExist
		}
		got := s.runAs(asOwnerOf(m), "status", "--check", "--timeout=5s")
		if got.code != wantCode || !strings.Contains(got.out, want) || strings.Contains(got.out, "since its restore") != (wantCode == 1) {
			return fmt.Errorf("conch status gives %v", got)
		}
		return nil
	})
}

func (s *sequence) restart(m *sequenceMachine, signal syscall.Signal) {
	s.stop(m, signal)
	s.serve(m)
	s.awaitNodes(m, len(s.machines))
}

// joinOthers runs conch join on all machines but the first node, all at once.
func (s *sequence) joinOthers(first *sequenceMachine) {
	for _, m := range s.machines {
		if m != first {
			s.setUp("join", m, s.secretFile, s.hostList())
		}
	}
	for _, m := range s.machines {
		s.awaitNodes(m, len(s.machines))
	}
}

func (s *sequence) createCluster(size int) {
	for i := range size {
		s.setMembers(append(s.machines, s.newMachine(fmt.Sprint("n", i+1))))
	}
	m := s.machines[0]
	s.setUp("init", m, "", s.hostList())
	waitFor(s.t, "conch init to create the secret", func() bool { return m.hasExited() || fileText(s.dir, m.dir, "secret") != "" })
	s.secret = strings.TrimSpace(s.secretOf(m.dir))
	s.secretFile, s.wrongSecrets, s.historyHours = s.secret, []string{certificates.NewSecret()}, 1
	s.joinOthers(m)
	for _, path := range []string{ownPath, otherPath} {
		s.mustRunAs(asOwnerOf(m), "kv", "put", path+"/key", "value")
	}
	s.createURL(s.onNode(), "admin", nil)
}

func (s *sequence) addNode() {
	earlier, m := s.machines, s.newMachine(fmt.Sprint("n", len(s.machines)+1))
	s.setMembers(append(slices.Clone(earlier), m))
	s.setUp("join", m, s.secretFile, s.hostList())
	s.awaitNodes(m, len(s.machines))
	for _, other := range earlier {
		s.repeatJoin(other, s.hostList())
	}
}

func (s *sequence) replaceMachine() {
	machines, i := slices.Clone(s.machines), s.random.IntN(len(s.machines))
	failed := machines[i]
	machines[i] = s.newMachine(failed.name)
	s.setMembers(machines)
	s.releaseEndedURLs()
	s.stop(failed, syscall.SIGKILL)
	s.setUp("join", machines[i], s.secretFile, s.hostList())
	s.awaitNodes(machines[i], len(machines))
}

// emptyDataDir prepares a stopped node to rejoin.
func (s *sequence) emptyDataDir(m *sequenceMachine) {
	must(s.t, os.RemoveAll(filepath.Join(s.dir, m.dir, "data")))
	if i := slices.Index(m.edits, noRejoin); i >= 0 {
		s.editSettings(m.dir, noRejoin, "rejoin = true")
		m.edits = slices.Delete(m.edits, i, i+1)
	}
}

func (s *sequence) replaceDisk() {
	m := pick(s, s.machines)
	s.note("of %v", m)
	s.stop(m, syscall.SIGTERM)
	s.emptyDataDir(m)
	s.serve(m)
	s.awaitNodes(m, len(s.machines))
}

func (s *sequence) restartNode() {
	m, signal := pick(s, s.machines), pick(s, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL})
	s.note("%v is %v", m, signal)
	s.restart(m, signal)
}

func (s *sequence) repeatJoin(m *sequenceMachine, hosts []string) {
	s.stop(m, syscall.SIGTERM)
	s.setUp("join", m, "", hosts)
	s.awaitNodes(m, len(s.machines))
}

func (s *sequence) repeatJoinWithShortList() {
	m := pick(s, s.machines)
	s.repeatJoin(m, []string{m.String()})
}

func (s *sequence) machinesWithOldList() []*sequenceMachine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *sequenceMachine) bool { return slices.Equal(m.firstList, s.hostList()) })
}

func (s *sequence) hasOldList() bool { return len(s.machinesWithOldList()) > 0 }

// repeatJoinWithOldList repeats a machine's first command, which can lack members and name replaced machines.
func (s *sequence) repeatJoinWithOldList() {
	m := pick(s, s.machinesWithOldList())
	s.repeatJoin(m, m.firstList)
}

// checkJoinRefused runs conch join on a new machine that lists only the first member and itself.
func (s *sequence) checkJoinRefused(secret, want string) {
	m := s.newMachine("n2")
	s.setUp("join", m, secret, []string{s.machines[0].host, m.host})
	isSetUp := func() bool { return fileText(s.dir, m.dir, "conch.toml") != "" }
	waitFor(s.t, "conch join to end", func() bool { return m.hasExited() || isSetUp() })
	if isSetUp() {
		s.t.Fatalf("conch join has set up %v beside the members %v, want a refusal with %q", m, s.machines, want)
	}
	if m.process.ProcessState.ExitCode() != 64 || !strings.Contains(s.logOf(m), want) {
		s.t.Fatalf("conch join has ended with %v and %q, want exit code 64 and %q", m.process.ProcessState, s.logOf(m), want)
	}
}

func (s *sequence) joinWithShortList() { s.checkJoinRefused(s.secretFile, "that member is running") }

// joinWithoutSecret uses the secret that was locked out last, or else the secret of another cluster.
func (s *sequence) joinWithoutSecret() {
	s.checkJoinRefused(s.wrongSecrets[len(s.wrongSecrets)-1], "cluster secret")
}

func (s *sequence) addSettings(m *sequenceMachine, lines ...string) {
	text := strings.Join(lines, "\n") + "\n" + fileText(s.dir, m.dir, "conch.toml")
	must(s.t, os.WriteFile(filepath.Join(s.dir, m.dir, "conch.toml"), []byte(text), 0o644))
	m.edits = append(m.edits, lines...)
}

// changeNodeSetting adds a setting and, in a cluster of several nodes, changes a setting that conch join has written.
func (s *sequence) changeNodeSetting() {
	m := pick(s, s.machines)
	s.addSettings(m, `allow-host = "`+browserHost+`"`)
	if len(s.machines) > 1 {
		s.editSettings(m.dir, "rejoin = true", noRejoin)
		m.edits = append(m.edits, noRejoin)
	}
	s.note("on %v", m)
	s.restart(m, syscall.SIGTERM)
}

func (s *sequence) changeClusterSetting() {
	s.historyHours++
	s.mustRunAs(s.onNode(), "settings", fmt.Sprintf("--history-age=%dh", s.historyHours))
}

func (s *sequence) addCertificate() {
	authority, err := certificates.OpenCA(s.dir, "public", time.Now())
	must(s.t, err)
	must(s.t, authority.IssueNode("conch", "site", []string{browserHost}, 90*24*time.Hour))
	for _, m := range s.machines {
		s.addSettings(m, fmt.Sprintf("cert = %q", s.dir+"/site.pem"), fmt.Sprintf("key = %q", s.dir+"/site.key"))
		m.hasCertificate = true
		s.restart(m, syscall.SIGTERM)
	}
}

// rotateSecret does one of the three rolling restarts of a rotation, so that other procedures run between the restarts.
func (s *sequence) rotateSecret() {
	if len(s.pendingRotation) == 0 {
		s.pendingRotation = documentedSecrets(s.t, s.secret, certificates.NewSecret())
	}
	s.secretFile, s.pendingRotation = s.pendingRotation[0], s.pendingRotation[1:]
	s.note("%d more will follow", len(s.pendingRotation))
	previous := s.secret
	s.secret = strings.Fields(s.secretFile)[0]
	s.releaseEndedURLs()
	for _, m := range s.machines {
		must(s.t, os.WriteFile(filepath.Join(s.dir, m.dir, "secret"), []byte(s.secretFile+"\n"), 0o600))
	}
	for _, m := range s.machines {
		s.restart(m, syscall.SIGTERM)
	}
	if s.secret != previous {
		s.wrongSecrets = append(s.wrongSecrets, previous)
		s.createURL(s.onWorkstation(), "client", nil) // The workstation's URL can still have the previous key.
	}
}

func (s *sequence) backUp() {
	s.mustRunAs(pick(s, []func() operator{s.onNode, s.onWorkstation})(), "snapshot", "save", "backup")
	valid := slices.DeleteFunc(slices.Clone(s.urls), func(u *sequenceURL) bool { return !u.isTokenValid })
	s.backup = &sequenceBackup{historyHours: s.historyHours, validTokens: valid}
}

func (s *sequence) hasBackup() bool { return s.backup != nil }

// restore restores the backup on the same machines, or on new machines with the same addresses.
func (s *sequence) restore() {
	s.historyHours = s.backup.historyHours
	for _, u := range s.urls {
		u.isTokenValid = slices.Contains(s.backup.validTokens, u)
	}
	s.releaseEndedURLs()
	onNewMachines := pick(s, []bool{false, true})
	s.note("on %s machines", choose(onNewMachines, "new", "the same"))
	for _, m := range s.machines {
		s.stop(m, syscall.SIGKILL)
		s.emptyDataDir(m)
		if onNewMachines {
			must(s.t, os.RemoveAll(filepath.Join(s.dir, m.dir)))
			m.edits, m.hasCertificate = nil, false
		}
	}
	first := pick(s, s.machines)
	s.mustRunAs(operator{}, "snapshot", "restore", "backup", "--data-dir", first.dir+"/data", "--name", first.name,
		"--peer", s.peerAddress(first))
	s.setUp("join", first, s.secretFile, s.hostList())
	s.awaitNodes(first, 1)
	s.joinOthers(first)
	s.awaitLossOfAllLocks()
}
