//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// keptSequenceSeeds lists the seeds of the suite nodes. A change to procedures or to their draws gives every seed other steps.
var keptSequenceSeeds = []uint64{
	1,  // In version 1.7.0, a URL fails behind a router that selects by name.
	6,  // The cluster starts with three nodes, and grows to five.
	8,  // In version 1.7.0, a certificate for browsers ends every URL, and an emptied node cannot find a leader with a new address.
	32, // In version 1.7.0, a new machine takes the name of a running member.
	35, // In version 1.7.0, a URL from a workstation gets the previous key of a rotation.
}

// procedure is one kind of step from the manual.
type procedure struct {
	name     string
	times    int // how often a sequence has the procedure
	minNodes int
	requires func(*sequence) bool // a further condition, or nil
	run      func(*sequence)
}

var procedures = []procedure{
	{name: "add a node", times: 2, run: (*sequence).addNode},
	{name: "replace a machine", times: 1, minNodes: 3, run: (*sequence).replaceMachine},
	{name: "replace a disk", times: 1, minNodes: 3, run: (*sequence).replaceDisk},
	{name: "restart a node", times: 1, run: (*sequence).restartNode},
	{name: "repeat join", times: 1, run: func(s *sequence) { s.repeatJoin(pick(s, s.machines), s.hostList()) }},
	{name: "repeat join with a short list", times: 1, minNodes: 2, run: (*sequence).repeatJoinWithShortList},
	{name: "repeat join with an old list", times: 1, requires: (*sequence).hasOldList, run: (*sequence).repeatJoinWithOldList},
	{name: "join a new machine with a short list", times: 1, minNodes: 2, run: (*sequence).joinWithShortList},
	{name: "join without the secret", times: 1, run: (*sequence).joinWithoutSecret},
	{name: "change a node's setting", times: 1, run: (*sequence).changeNodeSetting},
	{name: "change a cluster setting", times: 1, run: (*sequence).changeClusterSetting},
	{name: "add a certificate", times: 1, run: (*sequence).addCertificate},
	{name: "add a TCP proxy", times: 1, run: func(s *sequence) { s.addProxy(false) }},
	{name: "add a router that selects by name", times: 1, run: func(s *sequence) { s.addProxy(true) }},
	{name: "do the next restart of a rotation", times: 3, run: (*sequence).rotateSecret},
	{name: "back up", times: 1, run: (*sequence).backUp},
	{name: "restore", times: 1, requires: (*sequence).hasBackup, run: (*sequence).restore},
	{name: "create a URL on a node", times: 1, run: func(s *sequence) { s.createAnyURL(s.onNode()) }},
	{name: "create a URL from a workstation", times: 1, run: func(s *sequence) { s.createAnyURL(s.onWorkstation()) }},
	{name: "create a URL with the secret", times: 1, run: (*sequence).createURLWithSecret},
	{name: "ask for a higher role", times: 1, run: (*sequence).askForHigherRole},
	{name: "revoke a URL on a node", times: 1, run: func(s *sequence) { s.revokeURL(s.onNode()) }},
	{name: "revoke a URL from a workstation", times: 1, run: func(s *sequence) { s.revokeURL(s.onWorkstation()) }},
}

// sequence is a cluster from conch init, and a model of what the manual promises about that cluster. Every random choice depends only on
// the seed and the model, so a seed repeats its steps at any load.
type sequence struct {
	*foregroundNodes
	random *rand.Rand
	began  time.Time
	steps  []string // the procedures so far, with their choices

	machines     []*sequenceMachine       // the members, in the order of their names
	machineCount int                      // includes former and refused machines, whose addresses are never used again
	backends     atomic.Pointer[[]string] // the members' client addresses, for the proxies
	proxies      []string

	secret          string   // the secret that the nodes trust
	secretFile      string   // the content of every node's file
	pendingRotation []string // the contents of the file for the remaining restarts of a rotation
	wrongSecrets    []string // the secret of another cluster, and those that a rotation has locked out

	historyHours int // the cluster setting --history-age
	urls         []*sequenceURL
	backup       *sequenceBackup
}

func pick[T any](s *sequence, choices []T) T { return choices[s.random.IntN(len(choices))] }

// note records a detail of the current step.
func (s *sequence) note(format string, args ...any) {
	s.steps = append(s.steps, "        "+fmt.Sprintf(format, args...))
}

// TestProceduresInAnyOrderKeepURLsLocksAndPermissions runs the manual's procedures in a random order on one cluster, and checks its URLs,
// lock holders, permissions and settings after each step. RAPID_SEED selects the order.
func TestProceduresInAnyOrderKeepURLsLocksAndPermissions(t *testing.T) {
	tier.Require(t, tier.Nodes, "restarts nodes some twenty times")
	requireShell(t)
	t.Parallel()
	selected, err := strconv.ParseUint(cmp.Or(os.Getenv("RAPID_SEED"), "1"), 10, 64)
	must(t, err)
	seeds := []uint64{selected}
	if tier.Includes(tier.Nodes) {
		seeds = append(seeds, keptSequenceSeeds...)
	}
	slices.Sort(seeds)
	for _, seed := range slices.Compact(seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			runSequence(t, seed)
		})
	}
}

func runSequence(t *testing.T, seed uint64) {
	s := &sequence{foregroundNodes: newForegroundNodes(t), random: rand.New(rand.NewPCG(seed, 0)), began: time.Now()}
	defer s.closeHolders()
	defer func() { t.Logf("RAPID_SEED=%d has these steps:\n%s", seed, strings.Join(s.steps, "\n")) }()
	var remaining []procedure
	for _, p := range procedures {
		remaining = append(remaining, slices.Repeat([]procedure{p}, p.times)...)
	}
	s.random.Shuffle(len(remaining), func(i, j int) { remaining[i], remaining[j] = remaining[j], remaining[i] })

	size := []int{3, 1, 2}[seed%3] // The default seed has the smallest and fastest cluster.
	s.take(procedure{name: "create the cluster", run: func(s *sequence) { s.createCluster(size) }})
	for len(remaining) > 0 {
		i := slices.IndexFunc(remaining, s.allows)
		if i < 0 {
			t.Fatalf("the procedure %q never came, want every procedure in every sequence", remaining[0].name)
		}
		s.take(remaining[i])
		remaining = slices.Delete(remaining, i, i+1)
	}
}

func (s *sequence) allows(p procedure) bool {
	return len(s.machines) >= p.minNodes && (p.requires == nil || p.requires(s))
}

// take runs a procedure and the checks. The first failure ends the sequence, because the model no longer describes the cluster.
func (s *sequence) take(p procedure) {
	s.steps = append(s.steps, fmt.Sprintf("%5.1fs  %s", time.Since(s.began).Seconds(), p.name))
	p.run(s)
	if !slices.ContainsFunc(s.workingURLs(), func(u *sequenceURL) bool { return u.role == "client" }) {
		s.createURL(s.onNode(), "client", nil)
	}
	s.check()
	if s.t.Failed() {
		s.t.FailNow()
	}
	s.startHolders()
}
