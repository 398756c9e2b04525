package rest

import (
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

// route is a path and the request that it stands for.
type route struct {
	method, path string
	summary      string
	// parts returns new messages, the request first. Path and parameters set their fields: each
	// the field of its name in every message that has it.
	parts func() []proto.Message
	// holds is set for routes whose session lives as long as the connection. It returns what the
	// session claims.
	holds func(parts []proto.Message) claim
	// watches is set for routes that can wait for a change. It is the space of what they show.
	watches *api.Space
	// body has the body of a request set the value of a key.
	body bool
	// lists is set for the route of all keys, which has a parameter for how they begin.
	lists bool
	// claims is set for the routes that claim a lock, which have a parameter for others that will do as well.
	claims bool
}

// routes are all that the package serves.
var routes = []route{
	{method: "GET", path: "/locks", summary: "List locks", parts: one[api.ListLocksRequest]},
	{method: "GET", path: "/locks/{name}", summary: "Show a lock, its holders and its queue", parts: one[api.ShowLockRequest], watches: api.Space_LOCKS.Enum()},
	{method: "GET", path: "/locks/{name}/history", summary: "Show a lock's history", parts: one[api.LockHistoryRequest]},
	{method: "POST", path: "/locks/{name}", summary: "Hold a lock while the connection is open", parts: toHold, holds: lockClaim, claims: true},
	{method: "PUT", path: "/locks/{name}", summary: "Acquire a lock for a session", parts: toClaim, claims: true},
	{method: "DELETE", path: "/locks/{name}", summary: "Release a session's lock", parts: one[api.ReleaseRequest]},
	{method: "POST", path: "/locks/{name}/break", summary: "Break a lock", parts: one[api.BreakLockRequest]},

	{method: "GET", path: "/elections", summary: "List elections", parts: one[api.ListElectionsRequest]},
	{method: "GET", path: "/elections/{name}", summary: "Show an election, its leader and its candidates", parts: one[api.ShowElectionRequest], watches: api.Space_ELECTIONS.Enum()},
	{method: "GET", path: "/elections/{name}/history", summary: "Show an election's history", parts: one[api.ElectionHistoryRequest]},
	{method: "POST", path: "/elections/{name}", summary: "Campaign, and lead while the connection is open", parts: toLead, holds: leaderClaim},
	{method: "PUT", path: "/elections/{name}", summary: "Campaign with a session", parts: one[api.CampaignRequest]},
	{method: "DELETE", path: "/elections/{name}", summary: "Resign", parts: one[api.ResignRequest]},

	{method: "GET", path: "/sessions", summary: "List sessions", parts: one[api.ListSessionsRequest]},
	{method: "GET", path: "/sessions/{session}", summary: "Show a session with its locks, elections and keys", parts: one[api.ShowSessionRequest]},
	{method: "POST", path: "/sessions", summary: "Open a session that lives as long as the connection", parts: toOpen, holds: noClaim},
	{method: "DELETE", path: "/sessions/{session}", summary: "Close a session", parts: one[api.CloseSessionRequest]},

	{method: "GET", path: "/keys", summary: "List keys", parts: one[api.RangeRequest], lists: true},
	{method: "GET", path: "/keys/{key}", summary: "Show a key", parts: one[api.RangeRequest], watches: api.Space_KEYS.Enum()},
	{method: "PUT", path: "/keys/{key}", summary: "Set a key to the request body", parts: toPut, body: true},
	{method: "DELETE", path: "/keys/{key}", summary: "Delete a key", parts: toDelete},
}

// one returns a new message.
func one[M any]() []proto.Message { return []proto.Message{any(new(M)).(proto.Message)} }

func toClaim() []proto.Message {
	item := &api.ClaimItem{}
	return []proto.Message{&api.AcquireRequest{Items: []*api.ClaimItem{item}}, item}
}

func toPut() []proto.Message {
	put := &api.PutOp{}
	return []proto.Message{&api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: put}}}}, put}
}

func toDelete() []proto.Message {
	del := &api.DeleteOp{}
	return []proto.Message{&api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: del}}}}, del}
}

func toOpen() []proto.Message { return []proto.Message{&api.OpenSessionRequest{TtlMs: defaultTTL}} }

func noClaim(parts []proto.Message) claim { return claim{open: parts[0].(*api.OpenSessionRequest)} }

// toLead are a candidacy and the session for it.
func toLead() []proto.Message { return append(one[api.CampaignRequest](), toOpen()...) }

func leaderClaim(parts []proto.Message) claim {
	q := parts[0].(*api.CampaignRequest)
	return claim{open: parts[1].(*api.OpenSessionRequest), request: func(session uint64) *api.Request {
		q.Session, q.Sequence = session, ownSequence
		return &api.Request{Op: &api.Request_Campaign{Campaign: q}}
	}}
}

// toHold are a claim, its one lock, and the session for it.
func toHold() []proto.Message { return append(toClaim(), toOpen()...) }

func lockClaim(parts []proto.Message) claim {
	q := parts[0].(*api.AcquireRequest)
	return claim{open: parts[2].(*api.OpenSessionRequest), request: func(session uint64) *api.Request {
		q.Session, q.Sequence = session, ownSequence
		return &api.Request{Op: &api.Request_Acquire{Acquire: q}}
	}}
}
