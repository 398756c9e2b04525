package outcomes

import (
	"slices"
	"testing"
	"time"
)

// A client is the command line or a library.
type client string

const (
	cli    client = "cli"
	golang client = "go"
	python client = "python"
	node   client = "node"
	java   client = "java"
)

// A guard is the documented means by which Conch notices hung work. Only rows with the fault hangs set their way's guard.
type guard int

const (
	noGuard guard = iota
	timeLimit
	healthCheck
	watchFile
)

// A way is a way to run work under Conch.
type way struct {
	name     string
	client   client
	period   time.Duration // of a job; 0 for an election
	attempts int           // of a job in one period; 0 without retries
	shards   int           // 0 without --shards
	preempts bool          // the first machine has a higher priority, and preempts
	fenced   bool
	guard    guard
}

func (w way) isJob() bool { return w.period > 0 }

// shardCount counts work without shards as one shard.
func (w way) shardCount() int { return max(w.shards, 1) }

// libraryPeriod leaves time for another attempt after a late failure.
const libraryPeriod = 30 * time.Second

var (
	cron         = way{name: "cron", client: cli, period: time.Minute, guard: timeLimit}
	cronAttempts = way{name: "cron-attempts", client: cli, period: time.Minute, attempts: 3, guard: timeLimit}
	elect        = way{name: "elect", client: cli, guard: healthCheck}
	electPreempt = way{name: "elect-preempt", client: cli, preempts: true, guard: healthCheck}
	electShards  = way{name: "elect-shards", client: cli, shards: 4, guard: healthCheck}
	electFence   = way{name: "elect-fence", client: cli, fenced: true, guard: watchFile}
	goLead       = way{name: "go-lead", client: golang, guard: healthCheck}
	pythonLead   = way{name: "python-lead", client: python, guard: healthCheck}
	nodeLead     = way{name: "node-lead", client: node, guard: healthCheck}
	javaLead     = way{name: "java-lead", client: java, guard: healthCheck}
	goJob        = way{name: "go-job", client: golang, period: libraryPeriod}
	pythonJob    = way{name: "python-job", client: python, period: libraryPeriod, attempts: 3, guard: timeLimit}
	nodeJob      = way{name: "node-job", client: node, period: libraryPeriod, attempts: 3, guard: timeLimit}
	javaJob      = way{name: "java-job", client: java, period: libraryPeriod, attempts: 3, guard: timeLimit}

	ways = []way{
		cron, cronAttempts, elect, electPreempt, electShards, electFence,
		goLead, pythonLead, nodeLead, javaLead, goJob, pythonJob, nodeJob, javaJob,
	}
)

// A fault lasts until its row ends it.
type fault string

const (
	noFault      fault = ""
	failsAtOnce  fault = "fails-at-once"
	failsLate    fault = "fails-late"    // the work makes no progress, and fails after lateFailureDelay
	hangs        fault = "hangs"         // the work makes no progress until its guard stops it
	crashes      fault = "crashes"       // the process is killed when its work starts, and is restarted
	noPermission fault = "no-permission" // the machine restarts without its role
	tokenRevoked fault = "token-revoked" // the access token of the running process ends, and is later replaced in its file
	logBlocked   fault = "log-blocked"   // standard error is a full pipe; work that is retried also fails once on each machine
	databaseDown fault = "database-down" // implies --fence
)

var faults = []fault{failsAtOnce, failsLate, hangs, crashes, noPermission, tokenRevoked, logBlocked, databaseDown}

func (f fault) breaksWork() bool       { return f == failsAtOnce || f == failsLate || f == hangs }
func (f fault) breaksCredential() bool { return f == noPermission || f == tokenRevoked }

// A scope says which machines have the fault.
type scope string

const (
	onOne scope = "one" // the machine that does the work
	onAll scope = "all"
)

type row struct {
	way
	fault fault
	scope scope
}

// String returns the name of the row's subtest, and of its job or election.
func (r row) String() string { return r.name + "." + string(r.fault) + "." + string(r.scope) }

func (r row) needsDatabase() bool { return r.fenced || r.fault == databaseDown }

func (r row) isGuardedBy(g guard) bool { return r.fault == hangs && r.guard == g }

var table = []row{
	{cron, failsAtOnce, onOne},
	{cron, failsLate, onAll},
	{cron, tokenRevoked, onAll},
	{cron, logBlocked, onAll},
	{cron, databaseDown, onAll},
	{cronAttempts, failsAtOnce, onOne},
	{cronAttempts, hangs, onOne},
	{cronAttempts, noPermission, onOne},

	{elect, failsAtOnce, onAll},
	{elect, hangs, onAll},
	{elect, crashes, onAll},
	{elect, tokenRevoked, onOne},
	{elect, logBlocked, onAll},
	{electPreempt, failsAtOnce, onOne},
	{electPreempt, hangs, onOne},
	{electPreempt, crashes, onOne},
	{electPreempt, noPermission, onOne},
	{electShards, failsLate, onOne},
	{electShards, failsLate, onAll},
	{electShards, crashes, onAll},
	{electShards, tokenRevoked, onAll},
	{electShards, logBlocked, onOne},
	{electFence, failsLate, onOne},
	{electFence, hangs, onAll},
	{electFence, databaseDown, onAll},

	{goLead, failsLate, onAll},
	{goLead, hangs, onOne},
	{goLead, crashes, onAll},
	{goLead, noPermission, onAll},
	{goLead, logBlocked, onAll},
	{pythonLead, failsAtOnce, onAll},
	{pythonLead, failsLate, onOne},
	{pythonLead, hangs, onOne},
	{pythonLead, crashes, onOne},
	{pythonLead, tokenRevoked, onAll},
	{nodeLead, failsAtOnce, onAll},
	{nodeLead, hangs, onAll},
	{nodeLead, crashes, onAll},
	{nodeLead, tokenRevoked, onAll},
	{nodeLead, logBlocked, onAll},
	{javaLead, failsAtOnce, onAll},
	{javaLead, hangs, onOne},
	{javaLead, tokenRevoked, onAll},
	{javaLead, logBlocked, onAll},

	{goJob, failsAtOnce, onOne},
	{goJob, failsLate, onAll},
	{goJob, noPermission, onOne},
	{pythonJob, failsAtOnce, onOne},
	{pythonJob, hangs, onAll},
	{pythonJob, logBlocked, onAll},
	{nodeJob, failsLate, onAll},
	{nodeJob, hangs, onOne},
	{nodeJob, noPermission, onAll},
	{javaJob, failsLate, onOne},
	{javaJob, hangs, onAll},
	{javaJob, tokenRevoked, onOne},
}

// A knownFailure is a defect of Conch. Its row must fail with exactly this kind of violation, so a fix has to remove the entry.
type knownFailure struct {
	kind  violationKind
	cause string
}

var knownFailures = map[row]knownFailure{}

// distinct returns the different values that a property has in the matching rows of the table.
func distinct[T comparable](matches func(row) bool, property func(row) T) (values []T) {
	for _, r := range table {
		if matches(r) && !slices.Contains(values, property(r)) {
			values = append(values, property(r))
		}
	}
	return values
}

func TestEachWayMeetsThreeFaults(t *testing.T) {
	for _, w := range ways {
		met := distinct(func(r row) bool { return r.way == w }, func(r row) fault { return r.fault })
		if len(met) < 3 {
			t.Errorf("%s meets the faults %v, want at least three", w.name, met)
		}
	}
}

func TestEachFaultMeetsCLIAndTwoLibrariesAndBothScopes(t *testing.T) {
	for _, f := range faults {
		hasFault := func(r row) bool { return r.fault == f }
		clients := distinct(hasFault, func(r row) client { return r.client })
		if !slices.Contains(clients, cli) {
			t.Errorf("%s meets %v, want the CLI among them", f, clients)
		}
		if f == databaseDown { // Only the CLI has --fence, and all machines share the database.
			continue
		}
		if len(clients) < 3 {
			t.Errorf("%s meets %v, want two libraries among them", f, clients)
		}
		if scopes := distinct(hasFault, func(r row) scope { return r.scope }); len(scopes) != 2 {
			t.Errorf("%s has the scopes %v, want both", f, scopes)
		}
	}
}

func TestRowsAndKnownFailuresAreValid(t *testing.T) {
	for i, r := range table {
		if slices.Contains(table[:i], r) {
			t.Errorf("%v occurs twice, so two rows would share a name", r)
		}
		if r.isGuardedBy(noGuard) {
			t.Errorf("%v has no guard, so Conch cannot see the hang", r)
		}
	}
	for r, known := range knownFailures {
		if !slices.Contains(table, r) || known.cause == "" {
			t.Errorf("the known failure %v needs a row in the table, and a cause", r)
		}
	}
}
