// Package frontendtest runs nodes with a frontend for that frontend's tests, and lets the tests act as the administrator.
package frontendtest

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/internal/password"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/tier"
)

// Password is the password of every identity that [Node.Grant] creates.
const Password = "open sesame"

// Node is one of a cluster that ends with its test.
type Node struct {
	*coordinator.Server
	t       testing.TB
	dataDir string
	admin   frontend.Client
}

// Start starts a cluster of one node with a frontend.
func Start(t testing.TB, newFrontend inproc.Frontend) *Node {
	t.Helper()
	return Cluster(t, 1, newFrontend)[0]
}

// Cluster starts count nodes with a frontend each, and waits until they serve.
func Cluster(t testing.TB, count int, newFrontend inproc.Frontend) []*Node {
	t.Helper()
	return ClusterOf(t, inproc.Configs(t, count, newFrontend))
}

// ClusterOf starts a node for each configuration, and waits until the nodes serve.
func ClusterOf(t testing.TB, configs []coordinator.Config) (nodes []*Node) {
	t.Helper()
	for i, n := range inproc.Cluster(t, configs) {
		nodes = append(nodes, &Node{Server: n.Server, t: t, dataDir: configs[i].DataDir, admin: frontend.Client{Local: n.Local}})
	}
	return nodes
}

// Request sends a request as the administrator, and fails the test if it is refused.
func Request[A any](n *Node, request proto.Message) A {
	n.t.Helper()
	answer, e := frontend.DoIdempotent[A](context.Background(), n.admin, request)
	if e != nil {
		n.t.Fatalf("%T: %v", request, e)
	}
	return answer
}

// IsLeader reports whether the node is the Raft leader.
func (n *Node) IsLeader() bool {
	status := n.admin.Local.NodeStatus()
	return status.Leader == status.Node
}

// Keys returns the cell's keys with a prefix.
func (n *Node) Keys(prefix string) []*api.KeyValue {
	n.t.Helper()
	return Request[*api.RangeResponse](n, &api.RangeRequest{
		Key: []byte(prefix), RangeEnd: []byte(frontend.PrefixEnd(prefix)), KeysOnly: true,
	}).GetKvs()
}

// Value returns the value of a key.
func (n *Node) Value(key string) string {
	n.t.Helper()
	return string(frontend.FirstRecord(Request[*api.RangeResponse](n, &api.RangeRequest{Key: []byte(key)})).GetValue())
}

// Sessions returns the cell's sessions.
func (n *Node) Sessions() []*api.SessionInfo {
	n.t.Helper()
	return Request[*api.ListSessionsResponse](n, &api.ListSessionsRequest{}).GetSessions()
}

// Audited returns the events of an action, each as "IDENTITY NAME".
func (n *Node) Audited(action string) (list []string) {
	n.t.Helper()
	for _, e := range Request[*api.AuditResponse](n, &api.AuditRequest{}).GetEvents() {
		if e.GetAction() == action && e.GetAddress() != "" {
			list = append(list, e.GetIdentity()+" "+e.GetName())
		}
	}
	return list
}

func changes(items ...*api.RightsItem) *api.ChangeRightsRequest {
	q := &api.ChangeRightsRequest{}
	for _, item := range items {
		q.Changes = append(q.Changes, &api.RightsChange{Item: item})
	}
	return q
}

// hashPassword hashes [Password]. The quick tier uses the lowest cost that a node accepts, because the default cost would dominate
// the time of the tests. The other tiers keep the default cost, with which concurrent logins overlap.
func hashPassword(identity string) *api.RightsPassword {
	if tier.Includes(tier.CI) {
		return password.New(identity, Password)
	}
	var salt [password.SaltSize]byte
	copy(salt[:], identity)
	cost := password.Cost{KiB: 1 << 10, Passes: 1, Threads: 1}
	hash := password.Hash(Password, salt, cost)
	return &api.RightsPassword{
		Identity: identity, Salt: salt[:], Hash: hash[:], MemoryKib: cost.KiB, Passes: cost.Passes, Threads: uint32(cost.Threads),
	}
}

func grant(identity, role, names string) []*api.RightsItem {
	return []*api.RightsItem{
		{Item: &api.RightsItem_Password{Password: hashPassword(identity)}},
		{Item: &api.RightsItem_Grant{Grant: &api.RightsGrant{Identity: identity, Role: role, Names: names}}},
	}
}

// EnableAuth creates the administrator and enables authentication. It needs a real socket, so it fails in virtual time.
func (n *Node) EnableAuth() {
	n.t.Helper()
	body, err := protojson.Marshal(changes(append(grant("admin", "admin", ""), &api.RightsItem{
		Item: &api.RightsItem_Mode{Mode: api.RightsMode_RIGHTS_ON},
	})...))
	if err != nil {
		n.t.Fatal(err)
	}
	// On every system, a client of the socket in the data directory may create the first administrator.
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return coordinator.DialSocket(ctx, n.dataDir)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	r, err := client.Post("http://"+n.ClientAddress()+"/conch.v1.Conch/ChangeRights", "application/json", strings.NewReader(string(body)))
	if err != nil {
		n.t.Fatal(err)
	}
	_ = r.Body.Close()
	if r.StatusCode != http.StatusOK {
		n.t.Fatalf("switching rights on: %s", r.Status)
	}
	n.admin.Who.Credential = n.Token("admin")
}

// Grant gives an identity [Password], and a role for names such as "under redis".
func (n *Node) Grant(identity, role, names string) {
	n.t.Helper()
	Request[*api.ChangeRightsResponse](n, changes(grant(identity, role, names)...))
}

// Limit sets a quota.
func (n *Node) Limit(path string, limits *api.RightsAmounts) {
	n.t.Helper()
	Request[*api.ChangeRightsResponse](n,
		changes(&api.RightsItem{Item: &api.RightsItem_Quota{Quota: &api.RightsQuota{Identity: path, Limits: limits}}}))
}

// Token returns an access token of an identity that has [Password].
func (n *Node) Token(identity string) string {
	n.t.Helper()
	return Request[*api.LoginResponse](n, &api.LoginRequest{Identity: identity, Password: Password}).GetToken()
}

// Logins returns how many access tokens an identity has from logins.
func (n *Node) Logins(identity string) int {
	n.t.Helper()
	return len(Request[*api.ListRightsResponse](n, &api.ListRightsRequest{
		Items: api.RightsItems_RIGHTS_CREDENTIALS, Name: identity,
	}).GetItems())
}

// Fill makes the cell full, by storing more than the smallest storage quota and then setting that quota.
func (n *Node) Fill() {
	n.t.Helper()
	const quota = 1 << 20
	for _, key := range []string{"filler/1", "filler/2"} {
		Request[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put(key, make([]byte, quota), 0)}})
	}
	Request[*api.ConfigureResponse](n, &api.ConfigureRequest{QuotaBytes: quota})
}
