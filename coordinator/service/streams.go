package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/internal/ordered"
	"github.com/conch-lock/conch/locks"
)

// reauthorizeInterval is how often open streams are checked for expired credentials.
const reauthorizeInterval = time.Second

// streamRegistry tracks the open client streams and their watches.
type streamRegistry struct {
	*eventLoop
	hub   *watch.Hub
	waits *unaryWaits
	open  ordered.Map[uint64, *Stream] // keyed by Stream.Number

	permissionTable      *rbac.Table   // the permission table that syncPermissions published last
	lastStreamBeforeAuth uint64        // number of the last stream opened while authentication was disabled
	lastReauthorized     time.Duration // when reauthorize last ran on a tick
}

func newStreamRegistry(l *eventLoop, hub *watch.Hub, waits *unaryWaits) *streamRegistry {
	return &streamRegistry{eventLoop: l, hub: hub, waits: waits, open: ordered.NewMap[uint64, *Stream]()}
}

// Join registers a stream that sends no Hello request. The stream can start watches afterwards.
func (s *Service) Join(st *Stream) { s.streams.register(st) }

// Leave detaches the sessions and cancels the watches of a stream that has ended.
func (s *Service) Leave(st *Stream) {
	st.closed = true
	s.streams.open.Delete(st.Number)
	if st.watches != nil {
		st.watches.Close()
	}
	s.sessionStreams.detachAll(st)
}

// EndStreams ends all streams with the given error.
func (s *Service) EndStreams(why *api.Error) {
	s.streams.each(func(st *Stream) { st.Out.End(why) })
}

// Callers calls f with the caller of each stream.
func (s *Service) Callers(f func(Caller)) { s.streams.each(func(st *Stream) { f(st.Caller) }) }

// BroadcastLeader sends all streams the name and address of a new leader.
func (s *Service) BroadcastLeader(h *api.LeaderHint) {
	r := &api.Response{Result: &api.Response_Leader{Leader: h}}
	s.streams.each(func(st *Stream) {
		if !s.authorizer.hidesNodeAddresses(st.Caller) {
			s.pushToStream(st, r)
		}
	})
}

func (ss *streamRegistry) each(f func(*Stream)) {
	for _, st := range ordered.All(ss.open) {
		f(st)
	}
}

func (ss *streamRegistry) register(st *Stream) {
	ss.open.Set(st.Number, st)
	st.watches = ss.hub.NewSet(watchSink{ss.eventLoop, st})
	st.watches.MaySeeIdentity = func() bool { return ss.authorizer.maySeeHolders(st.Caller) }
	st.watches.Steady = st.Local
}

// hello handles the first request of a stream.
func (ss *streamRegistry) hello(c *Call, _ *api.Hello) {
	ss.register(c.Stream)
	r := &api.HelloResponse{Cell: ss.cfg.CellName, Node: ss.cfg.NodeName, Version: ss.cfg.Version, Life: ss.machine().CellIncarnation()}
	if !ss.authorizer.hidesNodeAddresses(c.Caller) {
		r.Leader = ss.cfg.Peers.Hint()
	}
	if ss.staleness.stale { // The client then prefers another node.
		r.Leader = &api.LeaderHint{}
	}
	r.CredentialExpiresInMs, r.CredentialExpiresSoon = ss.credentialTTLMillis(c.Caller), ss.credentialExpiresSoon(c.Caller)
	ss.reply(c, &api.Response{Result: &api.Response_Hello{Hello: r}})
}

// authenticateHandler returns the handler for requests that replace the credential of a stream.
func authenticateHandler() requestHandler {
	return requestHandler{
		messageType:    messageTypeOf[api.AuthenticateRequest](),
		requiredAccess: func(any) machine.Access { return machine.Access{} },
		prepare: func(s *Service, c *Call, q any) (func(), *api.Error) {
			if c.Stream == nil {
				return nil, apierror.Invalid("authenticate: only valid on a stream, not as a single HTTP request")
			}
			next := s.cfg.Secrets.WithCredential(c.Caller, q.(*api.AuthenticateRequest).GetCredential())
			return func() { s.streams.authenticate(c, next) }, nil
		},
	}
}

// authenticate switches a stream to the credential of next. The identity must stay the same, because it owns the stream's
// sessions.
func (ss *streamRegistry) authenticate(c *Call, next Caller) {
	ss.reads.runAfterCatchUp(c, func() { // the credential may be newer than what this node has applied
		t, now := ss.machine().PermissionTable(), int64(ss.machine().Now())
		was, is := c.Caller.Authenticate(t, now), next.Authenticate(t, now)
		switch {
		case !t.Mode().Enforced(): // permissions are not enforced, so any credential is accepted
		case is.Rejection != nil:
			ss.reject(c, is.Rejection)
			return
		case was.Identity != is.Identity:
			ss.reject(c, apierror.New(api.Code_PERMISSION_DENIED,
				"the credential belongs to %s, but this connection is authenticated as %s: reconnect to change the identity",
				is.Identity, was.Identity))
			return
		}
		c.Caller.ReplaceCredential(next)
		ss.reply(c, &api.Response{Result: &api.Response_Authenticate{Authenticate: &api.AuthenticateResponse{
			ExpiresInMs: ss.credentialTTLMillis(c.Caller), ExpiresSoon: ss.credentialExpiresSoon(c.Caller),
		}}})
	})
}

func (ss *streamRegistry) tick(now time.Duration) {
	ss.hub.Sweep(now)
	if now-ss.lastReauthorized >= reauthorizeInterval {
		ss.lastReauthorized = now
		ss.reauthorize()
	}
}

// evictOnStaleNode disconnects the clients that wait for events on a stale node. A connection with sessions or watches is
// closed, so that its client also moves if it has a single address behind a load balancer. A frontend's stream loses only its
// watches, because its sessions may be unable to move.
func (ss *streamRegistry) evictOnStaleNode() {
	ss.each(func(st *Stream) {
		switch {
		case st.Local:
			st.watches.Review(func(api.Space, string, string) *api.Error { return staleError(api.Code_NO_LEADER) })
		case len(st.attached) > 0 || st.watches.Any():
			st.Out.End(staleError(api.Code_UNAVAILABLE))
		}
	})
}

// syncPermissions publishes and enforces a changed permission table. It must run after entries are applied, and before their events
// are sent to clients.
func (ss *streamRegistry) syncPermissions() {
	t, was := ss.machine().PermissionTable(), ss.permissionTable
	if t == was {
		return
	}
	ss.permissionTable = t
	if opened := ss.cfg.Node.PublishPermissions(t); !was.Mode().Enabled() {
		ss.lastStreamBeforeAuth = opened
	}
	if !was.Mode().Enforced() && t.Mode().Enforced() {
		ss.endStreamsFromBeforeAuth()
	}
	ss.reauthorize()
}

// endStreamsFromBeforeAuth ends the streams that were opened while authentication was disabled. Their clients reconnect with
// credentials, and take ownership of their sessions by presenting the nonces. A frontend's stream stays open if its client
// presented a credential, because its session may end with the stream.
func (ss *streamRegistry) endStreamsFromBeforeAuth() {
	ss.each(func(st *Stream) {
		if st.Number <= ss.lastStreamBeforeAuth && (!st.Local || ss.authInfoOf(st.Caller).Identity == rbac.Anonymous) {
			st.Out.End(apierror.Unavailable("authentication was enabled: reconnect"))
		}
	})
}

// reauthorize ends the streams, watches and waiting unary claims that the current permissions no longer allow.
func (ss *streamRegistry) reauthorize() {
	t, now := ss.machine().PermissionTable(), int64(ss.machine().Now())
	if !t.Mode().Enforced() {
		ss.applyGate()
		return
	}
	ss.rejectWaits(func(c Caller) *api.Error { return ss.authorizer.authenticateAndRenew(c, t, now).Rejection })
	ss.each(func(st *Stream) {
		s := ss.authorizer.authenticateAndRenew(st.Caller, t, now)
		if s.Rejection != nil {
			st.Out.End(s.Rejection)
			return
		}
		st.watches.Review(func(space api.Space, key, end string) *api.Error {
			if n := machine.ReadPermission(store.Space(space), key, end); !s.Permissions.May(n) {
				return s.permissionDenied(n)
			}
			return nil
		})
	})
}

// applyGate ends the streams and the waiting unary claims of the callers that the node shuts out.
func (ss *streamRegistry) applyGate() {
	if ss.cfg.CheckGate == nil {
		return
	}
	ss.rejectWaits(ss.cfg.CheckGate)
	ss.each(func(st *Stream) {
		if e := ss.cfg.CheckGate(st.Caller); e != nil {
			st.Out.End(e)
		}
	})
}

// rejectWaits ends the waiting unary claims for whose caller check returns an error.
func (ss *streamRegistry) rejectWaits(check func(Caller) *api.Error) {
	ss.waits.eachClaim(func(_ locks.ClaimID, list []*claimWait) {
		for _, x := range list {
			if why := check(x.call.Caller); why != nil {
				x.call.Reject(&api.Error{Code: why.Code, Message: why.Message}) // not definite: the claim can still be granted
			}
		}
	})
}

// newWatchHub returns the hub that manages the cell's watches on this node.
func newWatchHub(in *queryHandler) *watch.Hub {
	return watch.NewHub(watch.Config{
		Store:    func() *store.Store { return in.machine().Store() },
		KeyValue: in.encodeRecord,
		Identified: func(space store.Space, rec store.Record) *api.KeyValue {
			return in.encodeRecordFor(showAllIdentities, space, rec)
		},
		Later: func(step func()) { in.cfg.Node.Submit(Item{Run: step}) },
		Failed: func(revision uint64, err error) {
			in.cfg.Log.Error("cannot read the history", "error", err, "revision", revision)
		},
		Now: in.cfg.Now, Stall: in.cfg.WatchStall, Delivered: in.cfg.Delivered, Lagging: in.cfg.Lagging,
	})
}

// watchSink sends watch events to a stream.
type watchSink struct {
	loop   *eventLoop
	stream *Stream
}

// CanQueue implements [watch.Sink].
func (s watchSink) CanQueue(bytes int) bool { return s.stream.Out.CanQueue(bytes) }

// Push implements [watch.Sink].
func (s watchSink) Push(id uint64, r *api.WatchResponse) {
	s.loop.pushToStream(s.stream, &api.Response{Id: id, Result: &api.Response_Watch{Watch: r}})
}

// End implements [watch.Sink].
func (s watchSink) End(id uint64, e *api.Error) {
	s.loop.pushToStream(s.stream, &api.Response{Id: id, Error: e})
}

// startWatch starts a watch. A watch from the current revision, or from a revision that this node has not applied yet, first
// waits for a linearizable read.
func (ss *streamRegistry) startWatch(c *Call, q *api.WatchRequest) {
	e := checkSpace(q.GetSpace())
	if e == nil {
		e = checkKeyRange(q.GetKey(), q.GetRangeEnd())
	}
	if e == nil {
		e = ss.outOfSyncError()
	}
	if e != nil {
		ss.reject(c, e)
		return
	}
	start := func() {
		if c.endIfStreamClosed() {
			return
		}
		started, e := c.Stream.watches.Start(c.ID, q)
		if e != nil {
			ss.reject(c, e)
			return
		}
		c.Stream.Out.SetHasState(true)
		ss.reply(c, &api.Response{Result: &api.Response_Watch{Watch: started}})
	}
	// This node may lag behind the revision.
	if from := q.GetFromRevision(); from == 0 || from > ss.machine().Store().Revision()+1 {
		ss.reads.runAfterCatchUp(c, start)
		return
	}
	start()
}

func (ss *streamRegistry) cancelWatch(c *Call, q *api.CancelWatchRequest) {
	c.Stream.watches.Cancel(q.GetWatch())
	if c.ID == 0 {
		c.Finish(api.Code_OK)
		return
	}
	ss.reply(c, &api.Response{})
}
