package service

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// requestTable defines how each type of request is handled. A new request needs a message in conch.proto, a row here, and a
// handler. The row of a local request states the required permissions, whereas a command declares its own. The request's name in
// metrics and logs, its unary method and its HTTP route are derived from conch.proto.
var requestTable = []requestSpec{
	{requestHandler: localHandler(streamRegistryOf, (*streamRegistry).hello, needsNoPermission), opensStream: true},
	{requestHandler: commandHandler(decodeOpenSession, encodeOpenSession), countAllocs: allocCounter(countOpenSessionParts)},
	{
		requestHandler: localHandler(sessionRouterOf, (*sessionRouter).keepAlive, needsNoPermission),
		freesResources: true,
		idOptional:     true,
		countAllocs:    allocCounter(func(q *api.KeepAliveRequest) int { return len(q.GetSessions()) }),
	},
	{requestHandler: commandHandler(decodeCloseSession, encodeCloseSession)},
	{requestHandler: commandHandler(decodeReportDeath, encodeReportDeath)},
	{requestHandler: commandHandler(decodeEndSession, encodeEndSession)},
	// Never shed: a reconnected client's keep-alives wait for it.
	{requestHandler: localHandler(sessionRouterOf, (*sessionRouter).attachSession, needsOwnSession), freesResources: true},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).listSessions, accessForListSessions)},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).showSession, accessForShowSession)},

	{
		requestHandler: commandHandler(decodeAcquire, encodeAcquire),
		countAllocs:    allocCounter(func(q *api.AcquireRequest) int { return len(q.GetItems()) + len(q.GetLabels()) }),
	},
	{requestHandler: commandHandler(decodeRelease, encodeRelease)},
	{requestHandler: commandHandler(decodeCancelClaim, encodeCancelClaim)},
	{requestHandler: commandHandler(decodeBreakLock, encodeBreakLock)},
	{requestHandler: commandHandler(decodeResizeSemaphore, encodeResizeSemaphore)},
	{requestHandler: commandHandler(decodeRenewHandle, encodeRenewHandle)},
	{requestHandler: commandHandler(decodeReleaseHandle, encodeReleaseHandle)},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).listLocks, needsObservePrefix[api.ListLocksRequest](rbac.Locks))},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).showLock, needsObserveName[api.ShowLockRequest](rbac.Locks))},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).lockHistory, needsObserveName[api.LockHistoryRequest](rbac.Locks))},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).checkToken, accessForCheckToken)},

	{requestHandler: localHandler(contentionNotifierOf, (*contentionNotifier).watchContention, needsOwnSession)},

	{
		requestHandler: commandHandler(decodeCampaign, encodeCampaign),
		countAllocs:    allocCounter(func(q *api.CampaignRequest) int { return len(q.GetLabels()) }),
	},
	{requestHandler: commandHandler(decodeProclaim, encodeProclaim)},
	{requestHandler: commandHandler(decodeResign, encodeResign)},
	{requestHandler: commandHandler(decodeTransfer, encodeTransfer)},
	{
		requestHandler: localHandler(queryHandlerOf, (*queryHandler).listElections,
			needsObservePrefix[api.ListElectionsRequest](rbac.Elections)),
	},
	{
		requestHandler: localHandler(queryHandlerOf, (*queryHandler).showElection,
			needsObserveName[api.ShowElectionRequest](rbac.Elections)),
	},
	{
		requestHandler: localHandler(queryHandlerOf, (*queryHandler).electionHistory,
			needsObserveName[api.ElectionHistoryRequest](rbac.Elections)),
	},

	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).rangeKeys, needsReadRange)},
	{
		requestHandler: commandHandler(decodeTxn, encodeTxn),
		countAllocs:    allocCounter(func(q *api.TxnRequest) int { return 2 * countTxnParts(q) }),
	},
	{requestHandler: commandHandler(decodeCompact, encodeCompact)},
	{requestHandler: localHandler(streamRegistryOf, (*streamRegistry).startWatch, needsReadRange)},
	{
		requestHandler: localHandler(streamRegistryOf, (*streamRegistry).cancelWatch, needsNoPermission),
		freesResources: true,
		idOptional:     true,
	},
	{requestHandler: localHandler(queryHandlerOf, (*queryHandler).planRun, accessForPlanRun)},

	{requestHandler: localHandler(clusterHandlerOf, (*clusterHandler).status, accessForStatus)},
	{requestHandler: commandHandler(decodeHash, encodeHash)},
	{requestHandler: withQuotaMemoryCheck(commandHandler(decodeConfigure, encodeConfigure))},
	{
		requestHandler: localHandler(clusterHandlerOf, (*clusterHandler).transferLeader,
			needsClusterPermission[api.TransferLeaderRequest](rbac.Admin)),
	},
	{
		requestHandler: localHandler(clusterHandlerOf, (*clusterHandler).changeMember,
			needsClusterPermission[api.ChangeMemberRequest](rbac.Admin)),
	},

	{requestHandler: localHandler(rbacHandlerOf, (*rbacHandler).whoAmI, needsNoPermission)},
	{requestHandler: localHandler(rbacHandlerOf, (*rbacHandler).listRights, accessForListRights)},
	{requestHandler: localHandler(rbacHandlerOf, (*rbacHandler).reportDenials, needsObserveAnyIdentity[api.ReportRefusalsRequest])},
	{requestHandler: withJobQuotas(commandHandler(decodeChangeRights, encodeChangeRights))},
	{requestHandler: localHandler(loginHandlerOf, (*loginHandler).login, needsNoPermission)},
	{requestHandler: localHandler(auditHandlerOf, (*auditHandler).readEvents, accessForAudit)},
	{requestHandler: authenticateHandler()},
	{requestHandler: localHandler(cellsHandlerOf, cellsHandler.listCells, needsClusterPermission[api.ListCellsRequest](rbac.Observe))},
	{requestHandler: localHandler(cellsHandlerOf, cellsHandler.changeCell, accessForChangeCell)},
}

// requestSpec is the row of requestTable for one type of request.
type requestSpec struct {
	requestHandler
	opensStream, idOptional, freesResources bool // see IsHandshake, Unnumbered and NeverShed in Kind
	countAllocs                             func(any) int
}

// Kind describes one type of request.
type Kind struct {
	Name        string // field name in conch.proto, such as "open_session"
	Number      int    // index in the result of [Kinds]
	Message     protoreflect.MessageType
	IsHandshake bool // the request is the handshake that opens a stream
	Unnumbered  bool // the request may omit its ID
	NeverShed   bool // the request reduces load or keeps sessions alive, and is never shed

	countAllocs    func(any) int            // counts a request's allocations besides the message itself
	requiredAccess func(any) machine.Access // takes Call.request
}

// Kinds returns a description of every request type.
func Kinds() []*Kind {
	ops := (&api.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	list := make([]*Kind, len(requestTable))
	for i, r := range requestTable {
		list[i] = &Kind{
			Number:         i,
			Message:        r.messageType,
			IsHandshake:    r.opensStream,
			Unnumbered:     r.idOptional,
			NeverShed:      r.freesResources || r.releases,
			countAllocs:    r.countAllocs,
			requiredAccess: r.requiredAccess,
		}
		for f := range ops.Len() {
			if field := ops.Get(f); field.Message() == r.messageType.Descriptor() {
				list[i].Name = string(field.Name())
			}
		}
	}
	return list
}

// Weight estimates how many bytes a decoded request occupies in addition to its wire size.
func (k *Kind) Weight(q any) int {
	const (
		request = 128
		part    = 160
	)
	if k.countAllocs == nil {
		return request
	}
	return request + part*k.countAllocs(q)
}

// Prepare validates a request, authorizes it against the permission table t at the cluster time now, and returns the item to
// pass to [Service.Turn]. Any goroutine may call it.
func (s *Service) Prepare(c *Call, q any, t *rbac.Table, now int64) (Item, *api.Error) {
	run, e := requestTable[c.Kind.Number].prepare(s, c, q)
	if e != nil {
		return Item{}, e
	}
	skipForbiddenFirstClaim(c, t, now)
	return Item{Call: c, Run: s.authorizer.preauthorize(c, t, now, run)}, nil
}

// requestHandler handles the requests of one type.
type requestHandler struct {
	messageType protoreflect.MessageType
	// prepare validates a request, sets c.request, and returns the function to run in a turn. It must not touch the state of the
	// service.
	prepare func(s *Service, c *Call, q any) (run func(), e *api.Error)
	// releases is set for commands that release something, such as a lock or a session.
	releases bool
	// requiredAccess returns the permissions and sessions that a decoded request requires.
	requiredAccess func(request any) machine.Access
}

// localHandler returns the handler for a request that is not itself a log command. part selects a component of the service, and
// run is the component's method that handles the request in a turn.
func localHandler[P, Q any](part func(s *Service) P, run func(p P, c *Call, q *Q), needed func(q *Q) machine.Access) requestHandler {
	return requestHandler{
		messageType:    messageTypeOf[Q](),
		requiredAccess: func(q any) machine.Access { return needed(q.(*Q)) },
		prepare: func(s *Service, c *Call, q any) (func(), *api.Error) {
			c.request = q
			return func() { run(part(s), c, q.(*Q)) }, nil
		},
	}
}

// These functions select the component of the service for localHandler.
func streamRegistryOf(s *Service) *streamRegistry         { return s.streams }
func sessionRouterOf(s *Service) *sessionRouter           { return s.sessionStreams }
func contentionNotifierOf(s *Service) *contentionNotifier { return s.contention }
func queryHandlerOf(s *Service) *queryHandler             { return s.queries }
func clusterHandlerOf(s *Service) *clusterHandler         { return s.cluster }
func rbacHandlerOf(s *Service) *rbacHandler               { return s.rbac }
func loginHandlerOf(s *Service) *loginHandler             { return s.logins }
func auditHandlerOf(s *Service) *auditHandler             { return s.audit }

// replyEncoder converts the state machine's reply to a command into a response. It returns nil if the response is sent later.
type replyEncoder func(s *Service, c *Call, p machine.Reply) *api.Response

// commandHandler returns the handler for a request that goes through the Raft log. decode rejects only input that a command
// cannot represent; the command validates its own limits.
func commandHandler[Q, T any, O interface {
	*T
	machine.Op
}](decode func(q *Q) (O, *api.Error), encode replyEncoder) requestHandler {
	return requestHandler{
		messageType: messageTypeOf[Q](),
		prepare: func(s *Service, c *Call, q any) (func(), *api.Error) {
			op, e := decode(q.(*Q))
			c.request = op
			return func() { s.submitCommand(c, op, encode) }, e
		},
		releases:       O(new(T)).FreesResources(),
		requiredAccess: func(op any) machine.Access { return op.(O).Access() },
	}
}

func allocCounter[Q any](f func(q *Q) int) func(any) int { return func(q any) int { return f(q.(*Q)) } }

func messageTypeOf[Q any]() protoreflect.MessageType {
	return any(new(Q)).(protoreflect.ProtoMessage).ProtoReflect().Type()
}

func countTxnParts(q *api.TxnRequest) int {
	n := len(q.GetCompares()) + len(q.GetSuccess()) + len(q.GetFailure()) + len(q.GetUnlocks())
	for _, ops := range [][]*api.Op{q.GetSuccess(), q.GetFailure()} {
		for _, op := range ops {
			if t := op.GetTxn(); t != nil {
				n += countTxnParts(t)
			}
		}
	}
	return n
}
