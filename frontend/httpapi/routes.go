package httpapi

import (
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

// route maps an HTTP method and path to a request of package api.
type route struct {
	method, path string
	summary      string
	// newMessages returns empty messages for a call, with the request first. Each path or query parameter sets the field of the
	// same name in every message that has it.
	newMessages func() []proto.Message
	// newHoldSpec is set for routes whose session lives as long as the connection. It describes the session and its claim.
	// hasLockDelay is true if the request sets a lock delay, which may be 0.
	newHoldSpec func(parts []proto.Message, hasLockDelay bool) holdSpec
	// watchSpace is set for routes that can wait for a change. It says whether they watch keys, locks or elections.
	watchSpace *api.Space
	// bodyIsValue is set if the request body is the value to store in a key.
	bodyIsValue bool
	// listsKeys is set for the route that lists keys, which accepts prefixParameter.
	listsKeys bool
	// acquiresLock is set for routes that acquire a lock, which accept orParameter.
	acquiresLock bool
}

// routes lists all routes that the package serves.
var routes = []route{
	{method: "GET", path: "/locks", summary: "List locks", newMessages: singleMessage[api.ListLocksRequest]},
	{
		method:      "GET",
		path:        "/locks/{name}",
		summary:     "Show a lock, its holders and its queue",
		newMessages: singleMessage[api.ShowLockRequest],
		watchSpace:  api.Space_LOCKS.Enum(),
	},
	{method: "GET", path: "/locks/{name}/history", summary: "Show a lock's history", newMessages: singleMessage[api.LockHistoryRequest]},
	{
		method:       "POST",
		path:         "/locks/{name}",
		summary:      "Hold a lock while the connection is open",
		newMessages:  holdLockMessages,
		newHoldSpec:  lockHoldSpec,
		acquiresLock: true,
	},
	{method: "PUT", path: "/locks/{name}", summary: "Acquire a lock for a session", newMessages: acquireMessages, acquiresLock: true},
	{method: "DELETE", path: "/locks/{name}", summary: "Release a session's lock", newMessages: singleMessage[api.ReleaseRequest]},
	{method: "POST", path: "/locks/{name}/break", summary: "Break a lock", newMessages: singleMessage[api.BreakLockRequest]},
	{method: "POST", path: "/locks/{name}/resize", summary: "Resize a semaphore", newMessages: singleMessage[api.ResizeSemaphoreRequest]},

	{method: "GET", path: "/elections", summary: "List elections", newMessages: singleMessage[api.ListElectionsRequest]},
	{
		method:      "GET",
		path:        "/elections/{name}",
		summary:     "Show an election, its leader and its candidates",
		newMessages: singleMessage[api.ShowElectionRequest],
		watchSpace:  api.Space_ELECTIONS.Enum(),
	},
	{
		method:      "GET",
		path:        "/elections/{name}/history",
		summary:     "Show an election's history",
		newMessages: singleMessage[api.ElectionHistoryRequest],
	},
	{
		method:      "POST",
		path:        "/elections/{name}",
		summary:     "Campaign, and lead while the connection is open",
		newMessages: holdLeadershipMessages,
		newHoldSpec: leadershipHoldSpec,
	},
	{method: "PUT", path: "/elections/{name}", summary: "Campaign with a session", newMessages: singleMessage[api.CampaignRequest]},
	{method: "DELETE", path: "/elections/{name}", summary: "Resign", newMessages: singleMessage[api.ResignRequest]},

	{method: "GET", path: "/sessions", summary: "List sessions", newMessages: singleMessage[api.ListSessionsRequest]},
	{
		method:      "GET",
		path:        "/sessions/{session}",
		summary:     "Show a session with its locks, elections and keys",
		newMessages: singleMessage[api.ShowSessionRequest],
	},
	{
		method:      "POST",
		path:        "/sessions",
		summary:     "Open a session that lives as long as the connection",
		newMessages: openSessionMessages,
		newHoldSpec: sessionHoldSpec,
	},
	{method: "DELETE", path: "/sessions/{session}", summary: "Close a session", newMessages: singleMessage[api.CloseSessionRequest]},

	{method: "GET", path: "/keys", summary: "List keys", newMessages: singleMessage[api.RangeRequest], listsKeys: true},
	{
		method:      "GET",
		path:        "/keys/{key}",
		summary:     "Show a key",
		newMessages: singleMessage[api.RangeRequest],
		watchSpace:  api.Space_KEYS.Enum(),
	},
	{method: "PUT", path: "/keys/{key}", summary: "Set a key to the request body", newMessages: putMessages, bodyIsValue: true},
	{method: "DELETE", path: "/keys/{key}", summary: "Delete a key", newMessages: deleteMessages},

	{
		method:      "GET",
		path:        "/jobs/{name}/plan",
		summary:     "Plan the next run of a periodic job",
		newMessages: singleMessage[api.PlanRunRequest],
	},
}

// singleMessage returns a list with one new message of type M.
func singleMessage[M any]() []proto.Message { return []proto.Message{any(new(M)).(proto.Message)} }

func acquireMessages() []proto.Message {
	item := &api.ClaimItem{}
	return []proto.Message{&api.AcquireRequest{Items: []*api.ClaimItem{item}}, item}
}

func putMessages() []proto.Message {
	put := &api.PutOp{}
	return []proto.Message{&api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: put}}}}, put}
}

func deleteMessages() []proto.Message {
	del := &api.DeleteOp{}
	return []proto.Message{&api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: del}}}}, del}
}

func openSessionMessages() []proto.Message {
	return []proto.Message{&api.OpenSessionRequest{TtlMs: defaultTTLMillis}}
}

func sessionHoldSpec(parts []proto.Message, _ bool) holdSpec {
	return holdSpec{openRequest: parts[0].(*api.OpenSessionRequest), sessionDelayMillis: defaultLockDelayMillis}
}

// holdLeadershipMessages returns a campaign request, and the request that opens its session.
func holdLeadershipMessages() []proto.Message {
	return append(singleMessage[api.CampaignRequest](), openSessionMessages()...)
}

func leadershipHoldSpec(parts []proto.Message, hasLockDelay bool) holdSpec {
	q := parts[0].(*api.CampaignRequest)
	spec := holdSpec{openRequest: parts[1].(*api.OpenSessionRequest), claimRequest: func(session uint64) *api.Request {
		q.Session, q.Sequence = session, claimSequence
		return &api.Request{Op: &api.Request_Campaign{Campaign: q}}
	}}
	if !hasLockDelay {
		spec.addDefaultLockDelay(q.GetAtMostMs(), &q.LockDelayMs, func(session, token uint64, name string) proto.Message {
			return &api.ResignRequest{
				Cell: q.GetCell(), Session: session, Sequence: claimSequence + 1, Name: name, Token: token, Ended: true,
			}
		})
	}
	return spec
}

// holdLockMessages returns an acquire request, its single lock item, and the request that opens its session.
func holdLockMessages() []proto.Message { return append(acquireMessages(), openSessionMessages()...) }

func lockHoldSpec(parts []proto.Message, hasLockDelay bool) holdSpec {
	q := parts[0].(*api.AcquireRequest)
	spec := holdSpec{openRequest: parts[2].(*api.OpenSessionRequest), claimRequest: func(session uint64) *api.Request {
		q.Session, q.Sequence = session, claimSequence
		return &api.Request{Op: &api.Request_Acquire{Acquire: q}}
	}}
	if !hasLockDelay {
		spec.addDefaultLockDelay(q.GetAtMostMs(), &q.LockDelayMs, func(session, token uint64, name string) proto.Message {
			return &api.ReleaseRequest{
				Cell: q.GetCell(), Session: session, Sequence: claimSequence + 1, Name: name, Token: token, Ended: true,
			}
		})
	}
	return spec
}
