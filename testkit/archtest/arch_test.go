package archtest

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// direction says which packages of this module a package may import. The
// first rule whose path fits counts; "x/..." fits x and everything below.
var direction = []struct {
	path   string
	may    []string
	reason string
}{
	{"internal/bounds", nil, "every package may import it"},
	{"internal/errcode", nil, "every package may import it"},
	{"internal/ordered", nil, "every package may import it"},
	{"internal/secretfile", nil, "every package may import it"},
	{"internal/clusterurl", nil, "every package may import it"},
	{"internal/nodeuri", nil, "every package may import it"},
	{"internal/shellcmd", nil, "every package may import it"},
	{"internal/sleep", nil, "every package may import it"},
	{"internal/textfile", nil, "every package may import it"},
	{"internal/slowlink", nil, "every package may import it"},
	{"internal/memorybudget", nil, "every package may import it"},
	{"internal/physicalmemory", nil, "the command sets the memory budget by it, and the server reports it"},
	{"internal/caughtup", nil, "a frontend marks a request, and the server reads the mark"},
	{"internal/issuerprobe", nil, "the command line sends a probe, and the server recognizes it"},
	{"internal/pagetimer", nil, "the command line starts the timer, and the client resets it"},
	{"internal/shardplan", nil, "servers and clients share the names and the plan of sharded elections"},
	{"internal/termreason", nil, "servers and clients share the reasons of a resignation"},
	{"internal/shardworker", []string{"sdk", "internal/shardplan"}, "the Go client and the command line share one worker"},
	{"internal/cron", nil, "it knows only the calendar"},
	{"internal/jobrecord", []string{"internal/cron"}, "servers and clients share the record of a periodic job"},
	{"internal/advice", nil, "conch status and the web UI give the same advice"},
	{"internal/health", []string{"api"}, "servers and clients share the definition of health"},
	{"internal/record", nil, "it is the spelling of bytes that everything durable shares"},
	{"sessions", []string{"internal/record"}, "sessions know of nothing that is held in them"},
	{"locks", []string{"internal/record", "sessions"}, "locks are held in sessions and know of nothing above"},
	{"elections", []string{"internal/record", "sessions", "locks", "internal/termreason"}, "an election is a lock with an audience"},
	{"internal/accesstoken", nil, "clients come with it"},
	{"internal/password", []string{"api"}, "clients come with it"},
	{"coordinator/rbac", []string{"internal/record"}, "permissions are about names, and know of nothing that has them"},
	{"coordinator/store", []string{"internal/record"}, "the store keeps bytes and knows of no lock"},
	{"coordinator/machine", []string{"internal/record", "sessions", "locks", "elections", "coordinator/rbac", "coordinator/store"},
		"the state machine must run without a server, a disk or a network around it"},
	{"coordinator/cell", []string{
		"internal/record", "sessions", "locks", "elections", "coordinator/rbac", "coordinator/store", "coordinator/machine", "raftnode",
	},
		"a cell is the state machine as raftnode wants it, and must run in the simulation"},
	{"coordinator/apierror", []string{"api", "coordinator/cell", "raftnode"}, "it words errors, for all that answer clients"},
	{"coordinator/service",
		[]string{"api", "sessions", "locks", "elections", "coordinator/rbac", "internal/accesstoken", "internal/password",
			"raftnode", "coordinator/store", "coordinator/machine",
			"coordinator/cell", "coordinator/watch", "coordinator/apierror", "coordinator/denials"},
		"it serves clients in turns, without a process, a port or other nodes around it"},
	{"coordinator/peers", []string{
		"api", "internal/health", "internal/record", "coordinator/rbac", "raftnode", "coordinator/store", "coordinator/machine",
		"coordinator/cell", "coordinator/apierror", "coordinator/denials",
	},
		"it talks to other nodes in turns, and knows no client"},
	{"coordinator/denials", []string{"coordinator/rbac"}, "it follows denied requests, for packages service and peers"},
	{"coordinator/placement", []string{"api", "internal/health", "raftnode", "coordinator/machine", "coordinator/apierror"},
		"it decides steps, so that a simulation runs it"},
	{"coordinator/internal/admission",
		[]string{"api", "coordinator/rbac", "coordinator/clientport", "coordinator/machine", "coordinator/apierror", "coordinator/service",
			"coordinator/internal/httperror"}, "it knows a client only as a principal, however the client was authenticated"},
	{"coordinator/internal/authn",
		[]string{"api", "coordinator/rbac", "internal/accesstoken", "internal/password", "coordinator/clientport",
			"coordinator/issuers", "coordinator/machine", "coordinator/apierror",
			"coordinator/service", "coordinator/internal/httperror", "coordinator/internal/eventloop", "coordinator/internal/localsocket",
			"coordinator/internal/datadir", "raftnode/disk", "internal/issuerprobe"},
		"it identifies clients, and knows nothing of overload control"},
	{"coordinator/internal/eventloop",
		[]string{"api", "raftnode", "coordinator/cell", "coordinator/machine", "coordinator/apierror", "coordinator/service"},
		"the other parts of a cell's server build on it"},
	{"coordinator/lineage", []string{"internal/record", "coordinator/machine", "raftnode/snapshot"},
		"the server writes the lineage of a backup, and the command reads it"},
	{"coordinator/...", []string{
		"api", "internal/record", "sessions", "locks", "elections", "coordinator/rbac", "internal/accesstoken",
		"internal/password", "coordinator/...", "raftnode/...", "internal/caughtup",
		"internal/health", "internal/jobrecord", "coordinator/lineage", "internal/shardplan", "internal/termreason", "internal/wire",
		"internal/issuerprobe", "internal/physicalmemory", "internal/advice",
	},
		"the server must not lean on its own client, nor on the command line"},
	{"testkit/cost", nil, "it is for tests, and no package that is tested may come with it"},
	{"testkit/testenv", nil, "it is for tests, and no package that is tested may come with it"},
	{"testkit/jobfuzz", []string{"testkit/cost"}, "it is for tests, and no package that is tested may come with it"},
	{"testkit/tier", []string{"testkit/testenv"}, "every test may import it"},
	{"testkit/programs", []string{"testkit/testenv", "testkit/tier"}, "every test may import it"},
	{"testkit/javaclient", []string{"testkit/programs"}, "it only finds and starts Java and Maven"},
	{"testkit/postgres", []string{"testkit/programs"}, "it only starts PostgreSQL"},
	{"testkit/testcache", nil, "every test may import it"},
	{"testkit/lint", nil, "it only starts the linters"},
	{"testkit/runner", []string{"testkit/tier", "testkit/testenv"},
		"it runs the tests, and must build before any tested package"},
	{"testkit/archtest", nil, "it has only tests"},
	{"testkit/wan", []string{"testkit/testenv"}, "it is a network for tests, and knows nothing of its traffic"},
	{"testkit/faultproxy", []string{"testkit/latency"}, "it is a network for tests, and knows nothing of its traffic"},
	{"testkit/poll", nil, "every test may import it"},
	{"testkit/listing", nil, "every test may import it"},
	{"testkit/bubble", nil, "every test may import it"},
	{"testkit/memnet", nil, "it is a network for tests, and knows nothing of its traffic"},
	{"testkit/testnet", []string{"testkit/bubble", "testkit/memnet", "testkit/tier"},
		"every test may import it"},
	{"testkit/inproc",
		[]string{"api", "coordinator", "testkit/memdisk", "testkit/poll", "testkit/testnet"},
		"conchtest links it into the tests of users, who need no frontend"},
	{"testkit/cachedlock", []string{"sdk", "testkit/testnet"}, "it is a client for the tests of frontends"},
	{"testkit/openid", nil, "it is a provider for tests, which no package may need"},
	{"testkit/docexamples", nil, "it reads the documentation for tests"},
	{"testkit/memcell",
		[]string{"api", "coordinator/rbac", "raftnode", "coordinator/cell", "coordinator/machine", "coordinator/apierror",
			"coordinator/service"},
		"it is the real service for tests of clients, and knows no client"},
	{"testkit/memdisk", []string{"raftnode/disk"}, "it is a disk for tests, and knows nothing of what is stored on it"},
	{"internal/wire", nil, "it carries messages and knows nothing of what they say"},
	{"raftnode/...", []string{"internal/record", "raftnode/...", "internal/wire"},
		"it replicates entries and must know nothing of what is in them"},
	{"api", nil, "the wire contract depends on nothing"},
	{"clients/schema", []string{"api"}, "it translates the wire contract for the clients in other languages"},
	{"internal/failover", nil, "it finds a node and knows nothing of the protocol"},
	{"sdk/admin", []string{"api", "sdk", "sdk/internal/...", "internal/health", "internal/pagetimer",
		"internal/accesstoken", "internal/password"}, "it sends an operator's requests through a client"},
	{"sdk/...", []string{"api", "sdk", "sdk/internal/...", "sdk/once", "internal/failover", "internal/issuerprobe",
		"internal/jobrecord", "internal/shardworker", "internal/termreason", "internal/wire", "internal/accesstoken"},
		"whoever imports the client must get neither a server nor the operator's calls with it"},
	{"conchtest", []string{"api", "sdk", "sdk/admin", "coordinator", "raftnode", "testkit/inproc",
		"testkit/memdisk", "testkit/poll"}, "it runs the server for the tests of others, who need no more of it"},
	{"testkit/cluster/...", []string{"sdk/...", "testkit/cluster/...", "testkit/testcache"},
		"it drives real processes as a user would"},
	{"frontend/etcd/watching", nil, "it decides about messages of etcd, whatever the cell is made of"},
	{"frontend/etcd/...", frontendImports("frontend/etcd/..."), "it translates, and the node decides"},
	{"frontend/httpapi", []string{"api", "frontend", "coordinator", "coordinator/store"}, "it translates, and the node decides"},
	{"frontend/disabled", frontendImports("frontend/redis/resp"), "it only tells clients that their API is disabled"},
	{"frontend/redis/resp", nil, "it is the wire format of Redis, whatever the commands mean"},
	{"frontend/redis/script", []string{"frontend/redis/resp"}, "scripts reach nothing but the commands that they are given"},
	{"frontend/zookeeper/...", frontendImports("frontend/zookeeper/..."), "it translates, and the node decides"},
	{"frontend/redis/...", frontendImports("frontend/redis/..."), "it translates, and the node decides"},
	{"frontend/consul/...", frontendImports("frontend/consul/...", "internal/caughtup"), "it translates, and the node decides"},
	{"frontend/terraform", frontendImports(), "it translates, and the node decides"},
	{"frontend/...", frontendImports("internal/password", "testkit/inproc", "testkit/testenv",
		"testkit/testnet", "testkit/tier"),
		"it sends the requests of the frontends, and the node decides"},
	{"cmd/conch/cli/app", commandImports(), "all commands build on it"},
	{"cmd/conch/cli/clitest", []string{"api", "sdk", "cmd/conch/cli/app", "testkit/memcell", "testkit/testenv",
		"testkit/bubble"}, "the tests of every command group may import it"},
	{"cmd/conch/cli", commandImports("cmd/conch/cli/app", "cmd/conch/cli/auth", "cmd/conch/cli/cluster", "cmd/conch/cli/data",
		"cmd/conch/cli/jobs", "cmd/conch/cli/locking", "cmd/conch/cli/runopts", "cmd/conch/cli/server", "cmd/conch/cli/setup",
		"cmd/conch/tzdata"), "it joins the command groups into one tree"},
	{"cmd/conch/cli/...", commandImports("cmd/conch/cli/app", "cmd/conch/cli/runopts"),
		"command groups share code only through the packages app and runopts"},
	{"cmd/...", commandImports("cmd/..."),
		"the command is the top of the tree, and tools for breaking things stay out of it"},
	{"examples/internal/sqltest", []string{"examples/...", "sdk/...", "testkit/...", "chaos/released"},
		"it has only tests, which also compare with the releases"},
	{"examples/outbox", []string{"sdk", "sdk/fence", "conchtest", "testkit/bubble", "testkit/docexamples", "testkit/memcell",
		"testkit/postgres", "testkit/tier"}, "the guide shows it as a whole program"},
	{"examples/...", []string{"examples/...", "sdk/...", "testkit/cluster/...", "testkit/testenv",
		"testkit/testcache", "testkit/tier", "testkit/docexamples", "testkit/poll",
		"testkit/javaclient", "testkit/postgres", "testkit/programs"},
		"an example shows what a user can do, and users have the client"},
	{"chaos/check", nil, "a defect of Conch must not be a defect of its judge"},
	{"chaos/...", []string{"..."}, "it may look at everything"},
	{"bench/...", []string{"..."}, "it may look at everything"},
	{"", nil, "the root has no code"},
}

// commandImports lists what a package of the conch binary may import, in addition to own.
func commandImports(own ...string) []string {
	return append(own, "cmd/conch/atomicfile", "cmd/conch/backup", "cmd/conch/certificates",
		"cmd/conch/child", "cmd/conch/config", "cmd/conch/cronmail", "cmd/conch/crontab",
		"cmd/conch/host", "cmd/conch/importer", "cmd/conch/pgfence", "cmd/conch/report", "cmd/conch/run", "cmd/conch/sso",
		"cmd/conch/supervisor",
		"api", "sdk/...", "coordinator/...", "frontend/etcd/...", "frontend/httpapi", "frontend/zookeeper/...",
		"frontend/redis/...", "frontend/consul/...", "frontend/terraform",
		"frontend/disabled", "raftnode/...", "locks", "sessions", "internal/record", "coordinator/rbac", "internal/accesstoken",
		"internal/password", "internal/failover",
		"internal/health", "internal/issuerprobe", "internal/jobrecord", "coordinator/lineage", "internal/pagetimer", "internal/shardplan",
		"internal/advice", "internal/physicalmemory", "internal/shardworker", "internal/termreason", "testkit/cluster/...")
}

// frontendImports lists what a frontend may import, in addition to its own packages.
func frontendImports(own ...string) []string {
	return append(own, "api", "frontend", "coordinator", "coordinator/clientport", "coordinator/store",
		"locks", "coordinator/rbac", "sessions")
}

// releasedPath has the released source. It breaks nothing, so that every test may
// compare with it.
const releasedPath = module + "/chaos/released"

// pure are the packages that must give the same outputs for the same inputs on
// every node, today and at every replay of the log.
var pure = []string{
	"internal/bounds", "internal/health", "internal/memorybudget", "internal/ordered", "internal/shellcmd", "internal/slowlink",
	"internal/record", "sessions", "locks", "elections", "coordinator/rbac", "internal/accesstoken",
	"coordinator/store", "coordinator/machine", "coordinator/cell",
	"coordinator/apierror", "coordinator/service", "coordinator/peers", "coordinator/watch", "coordinator/placement",
	"coordinator/denials", "frontend/etcd/watching",
}

const unaryCalls = "each unary call has a connection of its own, and no client sees an order between them"

const onlyFails = "a check that only fails: which of several defects it names first does not matter"

const sortedWatches = "Changes sorts the watches that it finds"

// mapRanges are the places where a pure package ranges over a map. In each the
// order cannot reach an output; the reason says why.
var mapRanges = map[string]string{
	"coordinator/cell: *entryTimer.nextHeader: t.keepAlives": "collects, then sorts",
	"coordinator/cell: encodeKeepAlives: keepAlives":         "collects, then sorts",
	"coordinator/machine: *quotaUsage.check: a.byName":       onlyFails,
	"coordinator/store: *checker.checkEvents: c.newest":      "a check that only fails; what it found is sorted",
	"elections: *Table.Check: t.byID":                        onlyFails,
	"elections: *Table.Check: t.byName":                      onlyFails,
	"locks: *Table.checkParking: t.bySession":                onlyFails,
	"locks: *Table.Check: t.bySession":                       onlyFails,
	"locks: *Table.Check: t.gracePeriods":                    onlyFails,
	"locks: *Table.Check: waiting":                           onlyFails,
	"locks: *Table.Check: t.minHoldDelays":                   onlyFails,
	"locks: *Table.allNames: t.byName":                       "Names sorts the result, and Check only fails",
	"locks: *Table.allNames: t.bySession":                    "Names sorts the result, and Check only fails",
	"sessions: LabelsOf: m":                                  "collects, then sorts",

	"locks: *lostIndex.NewestLost: x.lostBySession":           "only warnings read it, and they sort",
	"sessions: *Table.Disconnected: maps.All(t.disconnected)": "only warnings read it, and they sort",

	"coordinator/peers: *clusterView.pruneReports: ns.reports":               "each report is dropped by itself",
	"coordinator/service: *sessionRouter.detachAll: st.attached":             "they leave no trace",
	"coordinator/service: *contentionNotifier.notifyChangedQueues: n.grants": "collects, then sorts",
	"coordinator/service: *lockTenures.buildResponse: h.active":              "collects, then sorts",
	"coordinator/service: *unaryWaits.eachClaim: of":                         unaryCalls,
	"coordinator/service: *unaryWaits.eachClaim: w.claims":                   unaryCalls,
	"coordinator/service: *unaryWaits.handleEvent: w.claims[e.Session]":      unaryCalls,
	"coordinator/service: *unaryWaits.rejectOnStaleNode: w.proposed":         unaryCalls,
	"coordinator/service: *unaryWaits.stop: w.keepAlives":                    unaryCalls,
	"coordinator/service: *unaryWaits.expire: w.keepAlives":                  unaryCalls,

	"coordinator/watch: *Hub.broadcastProgress: st.watches":        "collects, then sorts",
	"coordinator/watch: *Set.Close: st.watches":                    "they leave no trace",
	"coordinator/watch: *Set.confirmIfSynced: st.watches":          "it looks for a maximum",
	"coordinator/watch: *index.forEachCandidate: ws.byKey[k]":      sortedWatches,
	"coordinator/watch: *index.forEachCandidate: ws.byPrefix[k]":   sortedWatches,
	"coordinator/watch: *index.forEachCandidate: ws.prefixLengths": sortedWatches,
	"coordinator/watch: *index.forEachCandidate: ws.ranges":        sortedWatches,
}

// TestImportsFollowLayeringRules enforces the rule that imports point in one direction.
func TestImportsFollowLayeringRules(t *testing.T) {
	for _, p := range packages(t) {
		if p.Error != nil {
			t.Errorf("go list cannot load %s: %s", p.ImportPath, p.Error.Err)
		}
		for _, imported := range p.Imports {
			if why := forbidden(p.path(), imported); why != "" {
				t.Errorf("%s must not import %s: %s", p.path(), imported, why)
			}
		}
		if below(p.ImportPath, module+"/chaos") {
			continue
		}
		for _, imported := range slices.Concat(p.TestImports, p.XTestImports) {
			if below(imported, module+"/chaos") && imported != releasedPath {
				t.Errorf("a test of %s must not import %s: tests outside chaos may import only chaos/released", p.path(), imported)
			}
		}
	}
	// The examples are a module of their own, so go list does not show them here.
	sources := goFiles(t, "examples")
	if len(sources) == 0 {
		t.Error("found no Go file in the directory examples, want at least one")
	}
	for _, file := range sources {
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, spec := range parsed.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			if why := forbidden(filepath.ToSlash(filepath.Dir(file)), imported); why != "" {
				t.Errorf("%s must not import %s: %s", file, imported, why)
			}
		}
	}
}

// TestLayeringRulesRejectForbiddenImports makes sure that the rule can fail.
func TestLayeringRulesRejectForbiddenImports(t *testing.T) {
	for _, bad := range [][2]string{
		{"raftnode", "coordinator/machine"},
		{"raftnode/wal", "locks"},
		{"sdk", "coordinator"},
		{"sdk/fence", "coordinator/store"},
		{"locks", "coordinator/store"},
		{"sessions", "locks"},
		{"coordinator/machine", "raftnode"},
		{"coordinator", "sdk"},
		{"cmd/conch", "chaos/sim"},
		{"coordinator", "chaos"},
		{"examples/demo", "coordinator"},
		{"chaos/check", "sdk"},
		{"newfolder", "sdk"},
		{"locks", "chaos/planted/bug"},
		{"coordinator", "frontend/etcd"},
		{"sdk", "frontend/etcd"},
		{"sdk", "conchtest"},
		{"cmd/conch/cli", "conchtest"},
		{"cmd/conch/cli/app", "cmd/conch/cli/data"},
		{"cmd/conch/cli/data", "cmd/conch/cli/locking"},
		{"cmd/conch/cli/data", "cmd/conch/cli/clitest"},
	} {
		if forbidden(bad[0], module+"/"+bad[1]) == "" {
			t.Errorf("the rules allow %s to import %s, want that forbidden", bad[0], bad[1])
		}
	}
	for _, good := range [][2]string{
		{"coordinator", "coordinator/machine"}, {"cmd/conch", "sdk"}, {"chaos/sim", "coordinator/cell"}, {"sdk/fence", "sdk"},
	} {
		if why := forbidden(good[0], module+"/"+good[1]); why != "" {
			t.Errorf("the rules forbid %s to import %s (%s), want that allowed", good[0], good[1], why)
		}
	}
	if why := forbidden("raftnode", "fmt"); why != "" {
		t.Errorf("the rules forbid raftnode to import fmt (%s), want packages outside this module allowed", why)
	}
}

// TestOnlyTheEtcdFrontendImportsGRPC checks that a program that embeds a node or uses the client does not link gRPC.
func TestOnlyTheEtcdFrontendImportsGRPC(t *testing.T) {
	found := false
	for _, p := range packages(t) {
		for _, imported := range p.Imports {
			if !below(imported, "google.golang.org/grpc") && !below(imported, "go.etcd.io/etcd") {
				continue
			}
			found = true
			if !below(p.path(), "frontend/etcd") && imported != "go.etcd.io/etcd/api/v3/mvccpb" {
				t.Errorf("%s must not import %s: only the etcd frontend may", p.path(), imported)
			}
		}
	}
	if !found {
		t.Error("found no import of gRPC or etcd, want at least one: update the import paths in this test")
	}
}

// TestEmbeddedNodeAndClientDoNotLinkPgx checks that a program that embeds a node or uses the client does not link a PostgreSQL driver.
func TestEmbeddedNodeAndClientDoNotLinkPgx(t *testing.T) {
	var importers []string
	for _, p := range packages(t) {
		if slices.ContainsFunc(p.Imports, func(imported string) bool { return below(imported, "github.com/jackc") }) {
			importers = append(importers, p.path())
		}
	}
	if want := []string{"cmd/conch/pgfence"}; !slices.Equal(importers, want) {
		t.Errorf("the packages %v import pgx, want only %v", importers, want)
	}
}

var importableByAll = []string{
	"internal/bounds", "internal/clusterurl", "internal/errcode", "internal/memorybudget", "internal/ordered", "internal/secretfile",
	"internal/shellcmd", "internal/sleep", "internal/slowlink",
	"internal/nodeuri", "internal/textfile",
}

// forbidden says why the package at path, below the module, may not import a
// package; empty: it may.
func forbidden(path, imported string) string {
	if !below(imported, module) || slices.Contains(importableByAll, strings.TrimPrefix(imported, module+"/")) {
		return ""
	}
	imported = strings.TrimPrefix(strings.TrimPrefix(imported, module), "/")
	for _, rule := range direction {
		if !fits(rule.path, path) {
			continue
		}
		for _, may := range rule.may {
			if fits(may, imported) {
				return ""
			}
		}
		return rule.reason
	}
	return "no rule says what this package may import: add one to the table direction"
}

// fits tells whether a path is what a pattern means.
func fits(pattern, path string) bool {
	if pattern == "..." {
		return true
	}
	if root, all := strings.CutSuffix(pattern, "/..."); all {
		return below(path, root)
	}
	return pattern == path
}

func below(path, root string) bool {
	return path == root || strings.HasPrefix(path, root+"/")
}
