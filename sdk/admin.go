package sdk

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
)

// Locks lists the locks that LockPages yields.
func (c *Client) Locks(ctx context.Context, prefix string) ([]LockInfo, error) {
	return all(c.LockPages(ctx, prefix))
}

// ShowLock returns one lock with its holders and its queue. ErrLockNotFound: it has
// neither.
func (c *Client) ShowLock(ctx context.Context, name string) (LockInfo, error) {
	if err := checkName("show lock", name); err != nil {
		return LockInfo{}, err
	}
	resp, err := c.calls.do(ctx, "show lock", name, &api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{
		Cell: c.cfg.Cell, Name: name,
	}}}, repeatable)
	if err != nil {
		return LockInfo{}, err
	}
	info := lockInfoOf(resp.GetShowLock().GetLock(), time.Now())
	info.UsualHoldMillis = int64(resp.GetShowLock().GetUsualHoldMs())
	return info, nil
}

// LockHistory returns the newest limit tenures of a lock, oldest first; a limit
// of 0 means 1000.
func (c *Client) LockHistory(ctx context.Context, name string, limit int) (History, error) {
	if err := checkName("lock history", name); err != nil {
		return History{}, err
	}
	if limit < 0 || limit > 1<<31-1 {
		return History{}, invalid("lock history", name, "limit %d: 0 or more are allowed", limit)
	}
	resp, err := c.calls.do(ctx, "lock history", name, &api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{
		Cell: c.cfg.Cell, Name: name, Limit: uint32(limit),
	}}}, repeatable)
	if err != nil {
		return History{}, err
	}
	h := resp.GetLockHistory()
	out := History{Tenures: []Tenure{}, CompactedRevision: h.GetCompactedRevision(), Revision: h.GetRevision()}
	for _, t := range h.GetTenures() {
		out.Tenures = append(out.Tenures, tenureOf(t))
	}
	return out, nil
}

// BreakLock ends the grant of a lock that has that token, whichever session holds it.
// ErrTokenMismatch: token is not a current one. ErrUnknownOutcome: the
// connection broke; ShowLock shows whether it happened.
func (c *Client) BreakLock(ctx context.Context, name string, token Token, reason string) error {
	if err := checkName("break lock", name); err != nil {
		return err
	}
	if err := checkReason("break lock", reason); err != nil {
		return err
	}
	_, err := c.calls.do(ctx, "break lock", name, &api.Request{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{
		Cell: c.cfg.Cell, Name: name, Token: uint64(token), Reason: reason, By: c.cfg.Operator,
	}}}, once)
	return err
}

// CheckToken asks whether a token is a current grant of a lock. The answer is
// linearizable and may be out of date when it arrives: a resource that can
// compare tokens itself is safer.
func (c *Client) CheckToken(ctx context.Context, name string, token Token) (TokenCheck, error) {
	if err := checkName("check token", name); err != nil {
		return TokenCheck{}, err
	}
	resp, err := c.calls.do(ctx, "check token", name, &api.Request{Op: &api.Request_CheckToken{CheckToken: &api.CheckTokenRequest{
		Cell: c.cfg.Cell, Name: name, Token: uint64(token),
	}}}, repeatable)
	if err != nil {
		return TokenCheck{}, err
	}
	r := resp.GetCheckToken()
	c.mu.Lock()
	defer c.mu.Unlock()
	kept, stands := c.sessions.blockOf(name, token) // the cell accepts each token of a block
	return TokenCheck{Current: r.GetCurrent() && (kept == nil || stands), CurrentToken: Token(r.GetCurrentToken()), Revision: r.GetRevision()}, nil
}

// Sessions lists the sessions that SessionPages yields.
func (c *Client) Sessions(ctx context.Context) ([]SessionInfo, error) {
	return all(c.SessionPages(ctx))
}

// ShowSession returns one session. ErrSessionNotFound: it is over or never existed.
func (c *Client) ShowSession(ctx context.Context, id SessionID) (SessionInfo, error) {
	resp, err := c.calls.do(ctx, "show session", id.String(), &api.Request{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{
		Cell: c.cfg.Cell, Session: uint64(id),
	}}}, repeatable)
	if err != nil {
		return SessionInfo{}, err
	}
	return sessionInfoOf(resp.GetShowSession().GetSession()), nil
}

// EndSession ends a session of any client: its locks are released, its claims
// withdrawn and its keys deleted. ErrUnknownOutcome: the connection broke;
// ShowSession shows whether it happened.
func (c *Client) EndSession(ctx context.Context, id SessionID, reason string) error {
	if err := checkReason("end session", reason); err != nil {
		return err
	}
	_, err := c.calls.do(ctx, "end session", id.String(), &api.Request{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{
		Cell: c.cfg.Cell, Session: uint64(id), Reason: reason, By: c.cfg.Operator,
	}}}, once)
	return err
}

// Status returns the state of the cell and its nodes, as one node sees them.
func (c *Client) Status(ctx context.Context) (Status, error) { return c.status(ctx, false) }

// Inspect returns the Status with what needs somebody's attention, which the page in the browser shows, too. The node
// looks at all locks for that, so it costs more. A node of an older version only names nodes that are not healthy.
func (c *Client) Inspect(ctx context.Context) (Status, error) { return c.status(ctx, true) }

func (c *Client) status(ctx context.Context, look bool) (Status, error) {
	resp, err := c.calls.do(ctx, "status", "", &api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{Cell: c.cfg.Cell, Look: look}}}, repeatable)
	if err != nil {
		return Status{}, err
	}
	s := resp.GetStatus()
	out := Status{
		Cell: s.GetCell(), Revision: s.GetRevision(), Leader: s.GetLeader(), Nodes: []NodeStatus{},
		Sessions: s.GetSessions(), Locks: s.GetLocks(), Waiters: s.GetWaiters(),
		StateBytes: s.GetStateBytes(), QuotaBytes: s.GetQuotaBytes(), CompactedRevision: s.GetCompactedRevision(), Node: s.GetNode(),
		Elections: s.GetElections(), Candidates: s.GetCandidates(), Level: int(s.GetLevel()), LevelWaits: s.GetLevelWaits(),
		ShortOfMemory: s.GetShortOfMemory(), Rights: rightsModeOf(s.GetRights()), Exposed: s.GetExposed(), Own: s.GetOwn(), AnonymousSessions: int(s.GetAnonymousSessions()),
		HistoryMillis: int64(s.GetHistoryAgeMs()), HistoryRevisions: s.GetHistoryRevisions(),
		Usage: Usage{
			Keys: s.GetKeysBytes(), History: s.GetHistoryBytes(), Locks: s.GetLocksBytes(),
			Elections: s.GetElectionsBytes(), Sessions: s.GetSessionsBytes(),
		},
	}
	for _, q := range s.GetQuotas() {
		out.Quotas = append(out.Quotas, quotaOf(q))
	}
	for _, c := range s.GetExpiring() {
		out.Expiring = append(out.Expiring, credentialOf(c))
	}
	for _, n := range s.GetNodes() {
		out.Nodes = append(out.Nodes, NodeStatus{
			Name: n.GetName(), ID: n.GetId(), Endpoint: n.GetEndpoint(), Peer: n.GetPeer(), Role: n.GetRole(),
			Term: n.GetTerm(), Applied: n.GetApplied(), Version: n.GetVersion(), Healthy: n.GetHealthy(), HeardMillis: int64(n.GetHeardMs()), Level: int(n.GetLevel()),
			Learner: n.GetLearner(), AwaitsVote: n.GetAwaitsVote(), DiffersIndex: n.GetDiffersIndex(), State: n.GetState(),
			MemoryBytes: n.GetMemoryBytes(), MemoryLimitBytes: n.GetMemoryLimitBytes(),
			DiskBytes: n.GetDiskBytes(), DiskFreeBytes: n.GetDiskFreeBytes(), Doors: n.GetDoors(),
			CertificateExpires: moment(int64(n.GetCertificateExpiresUnixMs())),
		})
		if look && !s.GetLooked() && !n.GetHealthy() {
			out.Looks = append(out.Looks, Look{What: "node", Name: n.GetName()})
		}
	}
	for _, l := range s.GetLooks() {
		out.Looks = append(out.Looks, Look{
			What: l.GetWhat(), Name: l.GetName(), Host: l.GetHost(), Since: moment(l.GetSinceUnixMs()), Ends: moment(l.GetEndsUnixMs()),
			UsualMillis: l.GetUsualMs(), Waiting: l.GetWaiting(), Next: l.GetNext(), Spare: int(l.GetSpare()),
		})
	}
	return out, nil
}

// Configure changes the settings of the cell that are not 0, and returns those that are then
// in force. ErrNotEnabled: a node runs a program that does not know them.
func (c *Client) Configure(ctx context.Context, s Settings) (Settings, error) {
	if s.HistoryAge < 0 || s.HistoryAge%time.Millisecond != 0 {
		return Settings{}, invalid("configure", "", "a history of %v: whole milliseconds are allowed", s.HistoryAge)
	}
	resp, err := c.calls.do(ctx, "configure", "", &api.Request{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{
		Cell: c.cfg.Cell, QuotaBytes: s.QuotaBytes, HistoryAgeMs: uint64(s.HistoryAge.Milliseconds()), HistoryRevisions: s.HistoryRevisions,
	}}}, repeatable)
	if err != nil {
		return Settings{}, err
	}
	is := resp.GetConfigure()
	return Settings{
		QuotaBytes: is.GetQuotaBytes(), HistoryRevisions: is.GetHistoryRevisions(),
		HistoryAge: time.Duration(is.GetHistoryAgeMs()) * time.Millisecond,
	}, nil
}

// Hash compares the hash of every node's state at one index of the log.
func (c *Client) Hash(ctx context.Context) (Hashes, error) {
	resp, err := c.calls.do(ctx, "hash", "", &api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{Cell: c.cfg.Cell}}}, repeatable)
	if err != nil {
		return Hashes{}, err
	}
	out := Hashes{Nodes: []NodeHash{}, Equal: resp.GetHash().GetEqual()}
	for _, n := range resp.GetHash().GetNodes() {
		out.Nodes = append(out.Nodes, NodeHash{
			Name: n.GetName(), ID: n.GetId(), Index: n.GetIndex(), Revision: n.GetRevision(), Hash: n.GetHash(), Error: n.GetError(),
		})
	}
	return out, nil
}

// TransferLeader hands leadership to the node of that name and returns the
// name of the leader then. ErrNotFound: there is no such node.
func (c *Client) TransferLeader(ctx context.Context, node string) (string, error) {
	resp, err := c.calls.do(ctx, "transfer leader", node, &api.Request{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{
		Cell: c.cfg.Cell, Node: node,
	}}}, once)
	if err != nil {
		return "", err
	}
	return resp.GetTransferLeader().GetLeader(), nil
}
