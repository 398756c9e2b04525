package consul

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	clientKind = "consul" // the value of the label "client" on this frontend's sessions

	// legacyNodeName is reported as the node of sessions that version 1.0.0 stored without a node name.
	legacyNodeName = "conch"

	minTTL, maxTTL    = time.Second, 24 * time.Hour
	defaultLockDelay  = 15 * time.Second
	maxLockDelay      = time.Minute
	maxSessionBody    = 64 << 10
	maxListedSessions = 100_000
)

// session is a session as Consul clients see it.
type session struct {
	ID          string
	Name        string
	Node        string
	LockDelay   time.Duration
	Behavior    string // "delete" deletes the session's keys when it ends; "release" only unlocks them
	TTL         string
	Checks      []string
	CreateIndex uint64
	ModifyIndex uint64

	id uint64
}

// cellIncarnation returns the number that distinguishes this cell from earlier cells with the same name. It waits for a new cell
// to get its number, which takes up to a second.
func (c *httpCall) cellIncarnation(ctx context.Context) (uint64, *api.Error) {
	for end := time.Now().Add(frontend.RetryTimeout); ; {
		if incarnation := c.Local.CellIncarnation(); incarnation != 0 {
			return incarnation, nil
		}
		if time.Now().After(end) || !sleep.For(ctx, 20*time.Millisecond) {
			return 0, frontend.Errorf(api.Code_UNAVAILABLE,
				"the cell has no leader yet, is not hosted on this node, or has a node that must be upgraded: see conch status")
		}
	}
}

// sessionUUID formats a session ID as a UUID. The UUID includes the cell's incarnation, so that it is invalid in a recreated
// cell.
func sessionUUID(incarnation, id uint64) string {
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", incarnation>>32, incarnation>>16&0xffff, incarnation&0xffff, id>>48, id&(1<<48-1))
}

// parseSessionUUID returns the session ID in a UUID, or 0 if the UUID is malformed or belongs to another incarnation of the
// cell.
func parseSessionUUID(incarnation uint64, text string) uint64 {
	digits := strings.ReplaceAll(text, "-", "")
	id, err := strconv.ParseUint(digits[max(0, len(digits)-16):], 16, 64)
	if err != nil || !strings.EqualFold(text, sessionUUID(incarnation, id)) {
		return 0
	}
	return id
}

// toConsulSession converts a session of the cell. It returns nil for a session that this frontend did not open.
func toConsulSession(incarnation uint64, s *api.SessionInfo) *session {
	l := s.GetLabels()
	delay, err := time.ParseDuration(l["lock-delay"])
	if l["client"] != clientKind || err != nil {
		return nil
	}
	return &session{
		id:          s.GetId(),
		ID:          sessionUUID(incarnation, s.GetId()),
		Name:        l["name"],
		Node:        cmp.Or(l["node"], legacyNodeName),
		LockDelay:   delay,
		Behavior:    l["behavior"],
		TTL:         l["ttl"],
		Checks:      []string{},
		CreateIndex: s.GetCreatedRevision(),
		ModifyIndex: s.GetCreatedRevision(),
	}
}

// findSession returns the session with the given UUID, or nil if there is none.
func (c *httpCall) findSession(ctx context.Context, text string) (*session, *api.Error) {
	incarnation, e := c.cellIncarnation(ctx)
	id := parseSessionUUID(incarnation, text)
	if e != nil || id == 0 {
		return nil, e
	}
	r, e := frontend.DoIdempotent[*api.ShowSessionResponse](ctx, c.Client, &api.ShowSessionRequest{Session: id})
	if e.GetCode() == api.Code_SESSION_NOT_FOUND {
		return nil, nil
	}
	return toConsulSession(incarnation, r.GetSession()), e
}

// createSessionRequest is the body of PUT /v1/session/create.
type createSessionRequest struct {
	Name, Node, Behavior, TTL string
	LockDelay                 any // a duration string or a number
	Checks, NodeChecks        []string
	ServiceChecks             []any
}

// parseLockDelay returns the requested lock delay. As with Consul, a number means nanoseconds, or seconds if it is below 1000.
func (q *createSessionRequest) parseLockDelay() (time.Duration, *api.Error) {
	var d time.Duration
	var err error
	switch v := q.LockDelay.(type) {
	case nil:
		return defaultLockDelay, nil
	case string:
		d, err = time.ParseDuration(v)
	case float64:
		d = time.Duration(min(max(v, -1), float64(maxLockDelay)))
	default:
		d = -1
	}
	if err != nil || d < 0 {
		return 0, frontend.Invalid("Invalid LockDelay %.32q: must be a duration such as \"15s\"", fmt.Sprint(q.LockDelay))
	}
	if d < 1000 {
		d *= time.Second
	}
	return min(d, maxLockDelay), nil
}

// parseTTL returns the requested TTL, or 0 if there is none.
func (q *createSessionRequest) parseTTL() (time.Duration, *api.Error) {
	ttl, err := time.ParseDuration(cmp.Or(q.TTL, "0s"))
	if err != nil || (ttl != 0 && ttl < minTTL) || ttl > maxTTL {
		return 0, frontend.Invalid("Invalid Session TTL %.32q: must be between %v and %v", q.TTL, minTTL, maxTTL)
	}
	return ttl, nil
}

// cellSessionTTL returns the session's TTL in the cell. As with Consul, it is twice the requested TTL, which clients rely on.
func cellSessionTTL(ttl time.Duration) time.Duration { return min(cmp.Or(2*ttl, maxTTL), maxTTL) }

func (c *httpCall) handleSessionCreate(ctx context.Context) (any, *api.Error) {
	body, e := c.readBody(maxSessionBody)
	if e != nil {
		return nil, e
	}
	var q createSessionRequest
	if err := json.Unmarshal(body, &q); err != nil && len(bytes.TrimSpace(body)) > 0 {
		return nil, frontend.Invalid("Request decode failed: %v", err)
	}
	delay, e := q.parseLockDelay()
	ttl, e2 := q.parseTTL()
	q.Behavior = cmp.Or(q.Behavior, "release")
	switch {
	case e != nil || e2 != nil:
		return nil, cmp.Or(e, e2)
	case q.Behavior != "release" && q.Behavior != "delete":
		return nil, frontend.Invalid("Invalid Behavior setting %.32q: must be release or delete", q.Behavior)
	case len(q.ServiceChecks) > 0 ||
		slices.ContainsFunc(append(q.Checks, q.NodeChecks...), func(id string) bool { return id != "serfHealth" }):
		return nil, frontend.Invalid("sessions with health checks are not supported: set a TTL, and renew the session")
	case ttl == 0 && !c.server.config.AllowNoTTL:
		return nil, frontend.Invalid("the session has no TTL, which this node rejects (--consul-require-ttl): Conch has no health checks " +
			"that would end the session when its machine fails. Set a TTL and renew the session, " +
			"or start the nodes with --consul-require-ttl=false")
	}
	incarnation, e := c.cellIncarnation(ctx)
	if e != nil {
		return nil, e
	}
	labels := c.Labels(clientKind)
	labels["lock-delay"], labels["behavior"] = delay.String(), q.Behavior
	for name, text := range map[string]string{"name": q.Name, "node": cmp.Or(q.Node, c.identifyMachine().name), "ttl": q.TTL} {
		if text != "" {
			labels[name] = frontend.TruncateLabel(text, 256)
		}
	}
	id, e := c.OpenSession(ctx, &api.OpenSessionRequest{TtlMs: uint64(cellSessionTTL(ttl).Milliseconds()), Labels: labels})
	if e == nil && ttl == 0 {
		c.server.warnNoTTL.Do(func() {
			c.Local.Log().Warn().Uint64("session", id).Str("name", labels["name"]).Str("host", labels["host"]).
				Msg("a Consul client created a session without a TTL: if the client dies, its locks stay held for 24 hours. " +
					"Set a TTL in the client, and remove --consul-require-ttl=false")
		})
	}
	return struct{ ID string }{sessionUUID(incarnation, id)}, e
}

// handleSessionRenew renews a session. The keep-alive does not wait for the read of the session, which saves a round trip, and
// renews the session even if a rate limit rejects the read.
//
// The read is linearizable, because a lagging node can take an earlier keep-alive from another node for the acknowledgement.
func (c *httpCall) handleSessionRenew(ctx context.Context) (any, *api.Error) {
	text := c.request.PathValue("id")
	notFound := notFoundResponse(fmt.Sprintf("Session id '%.64s' not found", text))
	incarnation, e := c.cellIncarnation(ctx)
	id := parseSessionUUID(incarnation, text)
	if e != nil || id == 0 {
		return notFound, e
	}
	var (
		read    sync.WaitGroup
		s       *session
		readErr *api.Error
	)
	read.Go(func() { s, readErr = c.findSession(ctx, text) })
	r, e := frontend.DoIdempotent[*api.KeepAliveResponse](ctx, c.Client, &api.KeepAliveRequest{
		Sessions: []*api.KeepAlive{{Session: id, Number: c.server.keepAliveSeq.Next()}},
	})
	read.Wait()
	if len(r.GetAlive()) == 0 {
		return notFound, e
	}
	if s == nil {
		return notFound, readErr
	}
	return []*session{s}, nil
}

// handleSessionDestroy closes a session of the client's own identity. A session of another identity is force-ended, as by an
// operator. For a session that has already ended, both also end the wait for its former holders.
func (c *httpCall) handleSessionDestroy(ctx context.Context) (any, *api.Error) {
	text := c.request.PathValue("id")
	incarnation, e := c.cellIncarnation(ctx)
	id := parseSessionUUID(incarnation, text)
	if e != nil || id == 0 {
		return true, e
	}
	r, e := frontend.DoIdempotent[*api.ShowSessionResponse](ctx, c.Client, &api.ShowSessionRequest{Session: id})
	hasEnded := e.GetCode() == api.Code_SESSION_NOT_FOUND
	if !hasEnded && toConsulSession(incarnation, r.GetSession()) == nil {
		return true, e
	}
	e = c.CloseSession(ctx, id)
	if e.GetCode() == api.Code_SESSION_NOT_FOUND && e.GetDefinite() {
		_, e = frontend.DoIdempotent[*api.EndSessionResponse](ctx, c.Client, &api.EndSessionRequest{
			Session: id, Reason: "destroyed by a client of Consul", Force: true,
		})
	}
	if hasEnded && (e.GetCode() == api.Code_SESSION_NOT_FOUND || e.GetCode() == api.Code_PERMISSION_DENIED) {
		return true, nil
	}
	if e.GetCode() != api.Code_SESSION_NOT_FOUND {
		return true, e
	}
	s, e := c.findSession(ctx, text)
	if s != nil {
		return nil, frontend.Errorf(api.Code_PERMISSION_DENIED,
			"session %s belongs to another identity: ending it requires the break permission on that identity's sessions", s.ID)
	}
	return true, e
}

func (c *httpCall) handleSessionInfo(ctx context.Context) (any, *api.Error) {
	return c.pollSessions(ctx, func() (list []*session, e *api.Error) {
		s, e := c.findSession(ctx, c.request.PathValue("id"))
		list = []*session{}
		if s != nil {
			list = append(list, s)
		}
		return list, e
	})
}

// handleSessionList returns all sessions, or the sessions of the node in the path.
func (c *httpCall) handleSessionList(ctx context.Context) (any, *api.Error) {
	incarnation, e := c.cellIncarnation(ctx)
	if e != nil {
		return nil, e
	}
	node := c.request.PathValue("node")
	return c.pollSessions(ctx, func() ([]*session, *api.Error) {
		list := []*session{}
		for q := (&api.ListSessionsRequest{}); len(list) <= maxListedSessions; {
			page, e := frontend.DoIdempotent[*api.ListSessionsResponse](ctx, c.Client, q)
			for _, info := range page.GetSessions() {
				if s := toConsulSession(incarnation, info); s != nil && (node == "" || s.Node == node) {
					list = append(list, s)
				}
				q.After = info.GetId()
			}
			if !page.GetMore() {
				return list, e
			}
		}
		return nil, frontend.Errorf(api.Code_LIMIT_REACHED, "too many sessions to list (limit %d): use conch sessions ls",
			maxListedSessions)
	})
}

// pollSessions serves a blocking query on sessions. The cell cannot watch sessions, so the query returns after one second
// whether or not anything has changed, which Consul clients tolerate.
func (c *httpCall) pollSessions(ctx context.Context, read func() ([]*session, *api.Error)) (any, *api.Error) {
	index, wait, e := c.blockingQueryParams()
	if e != nil {
		return nil, e
	}
	if index != 0 {
		waiting, cancel := c.server.lifecycle.UntilStopping(ctx)
		defer cancel()
		sleep.For(waiting, min(wait, time.Second))
	}
	list, e := read()
	c.responseIndex = c.Local.NodeStatus().Revision
	return list, e
}
