package main

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
)

// etcdTestsPrefix is the import path prefix of etcd's test suites.
const etcdTestsPrefix = "go.etcd.io/etcd/tests/v3/"

// suite is a test package of etcd.
type suite struct {
	name  string
	only  *regexp.Regexp // Selects the tests to run. Nil selects all tests.
	quick *regexp.Regexp // Selects the tests to run with -quick.
	// exclusions lists the tests that do not apply to Conch, with the reasons.
	exclusions []exclusion
}

type exclusion struct {
	names  *regexp.Regexp
	reason string
}

var suites = []suite{
	{
		name:  "common",
		quick: regexp.MustCompile(`^Test(KVPut|KVDelete|LeaseGrantRevoke|TxnSucc|Watch|EndpointHashKV|MemberList|AuthRoleUpdate)$`),
		exclusions: []exclusion{
			{regexp.MustCompile(`^Test(Auth)?Alarm$`),
				"it fills a quota of a few KiB with one etcdctl for each, and the smallest quota is 1 MiB"},
			{regexp.MustCompile(`^Test(Auth)?MemberAdd$`), "a node is added by its name, which etcd's request does not have"},
			{regexp.MustCompile(`^TestMemberRemove$`),
				"a part of it wants a refusal in the first seconds of a cluster, when members can be removed here"},
			{regexp.MustCompile(`^TestAuthority$`), "it looks for the name that a client used in etcd's log"},
			{regexp.MustCompile(`^TestAuthJWTOnly$`),
				"it makes a token without an issuer and an audience, which a trusted issuer of the cell has to have"},
			{regexp.MustCompile(`^TestAuthLease(Leases|TimeToLive)$`),
				"a user lists and uses the leases of others, which belong to who was granted them here"},
		},
	},
	{
		name:  "e2e",
		only:  regexp.MustCompile(`^Test(CtlV3(Put|Get|Del|Watch|Lock|Elect|Lease|MakeMirror|Auth|RoleAdd|MoveLeader|SerializableRead|LinearizableRead)|Curl|Auth|LeaseRevoke|DeleteEventDrop|StartWatcherFrom|TxnRange|WatchWithLowPermissionUser)`),
		quick: regexp.MustCompile(`^TestCtlV3(Lock|Elect|WatchInteractive)$`),
		exclusions: []exclusion{
			{regexp.MustCompile(`CipherSuites|RevokedCRL|AutoTLS`), "certificates are set up in another way"},
			{regexp.MustCompile(`RoleAddTimeout$`), "it waits for the refusal of a second role root, which every cell has from the start"},
			{regexp.MustCompile(`MaxStreams_ReachLimit`), "the bound of calls on a connection is fixed"},
			{regexp.MustCompile(`GetFormat$|MaintenanceStatus$`), "it knows the id of its cluster, and the version of its etcd"},
			{regexp.MustCompile(`ClusterOperations$|^TestAuthCluster$`), "it adds a node, which is done by its name"},
			{regexp.MustCompile(`AuthMemberUpdate$`), "it changes the address of a node, which the node itself tells the others"},
			{regexp.MustCompile(`Maintenance(Snapshot|Downgrade)$|AuthSnapshot`), "snapshots have another form, and there is no downgrade"},
			{regexp.MustCompile(`CertCNWithWithConcurrentOperation$`),
				"its users have passwords, and certificates with their names, which are those of other identities then"},
		},
	},
}

// exclusionReason returns why a test is excluded, or "" if the test runs.
func (s suite) exclusionReason(test string) string {
	for _, w := range s.exclusions {
		if w.names.MatchString(test) {
			return w.reason
		}
	}
	return ""
}

// listTests returns the names of the selected tests in a compiled suite.
func (s suite) listTests(ctx context.Context, binary, folder string) (names []string, err error) {
	c := exec.CommandContext(ctx, binary, "-test.list", ".")
	c.Dir = folder
	out, err := c.Output()
	for line := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(line, "Test") && (s.only == nil || s.only.MatchString(line)) {
			names = append(names, line)
		}
	}
	return names, err
}
