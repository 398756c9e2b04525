package service

import (
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/internal/ordered"
	"github.com/conch-lock/conch/internal/password"
)

// maxCachedLogins is the capacity of a node's cache of recent logins.
const maxCachedLogins = 1024

// Secrets performs the authentication work that needs randomness, the network or a lot of CPU time.
type Secrets interface {
	// Random fills b with random bytes.
	Random(b []byte)
	// WithCredential returns a caller on the same connection as was, with a different credential. It may block, and is called while a
	// request is prepared.
	WithCredential(was Caller, credential string) Caller
	// Compare checks the password text against the stored hash known, and submits then with the result. It may reject the call
	// instead. known is nil if the identity has no password.
	Compare(c *Call, known *rbac.Password, text string, then func(right bool))
	// RespondToLogin responds to a login, after a delay that grows with the failed logins from the client's address.
	RespondToLogin(c *Call, r *api.Response, wrong bool)
}

// loginHandler exchanges passwords for access tokens.
type loginHandler struct {
	*eventLoop
	// cache lets a client that logs in again soon reuse its access token, without a password hash or a log entry. Its keys are
	// HMACs of the identity and the password.
	cache   ordered.Map[string, cachedLogin]
	hmacKey [32]byte
	// pending has the logins whose password is being hashed or whose access token is being committed, under the same keys.
	// [Secrets.Compare] limits their number.
	pending ordered.Map[string, *pendingLogin]
}

// pendingLogin is a group of equal logins, which share one password hash and one access token. Otherwise a pool of clients
// would evict its own tokens: an identity has at most [rbac.MaxLogins].
type pendingLogin struct {
	calls      []*Call // Secrets.Compare runs for the first; limited by the node's requests in flight
	storedHash *rbac.Password
	password   string
	committing bool // the password was right
}

// cachedLogin is an access token that a recent login received.
type cachedLogin struct{ id, token string }

func newLoginHandler(l *eventLoop) *loginHandler {
	ls := &loginHandler{eventLoop: l, cache: ordered.NewMap[string, cachedLogin](), pending: ordered.NewMap[string, *pendingLogin]()}
	l.cfg.Secrets.Random(ls.hmacKey[:])
	return ls
}

func (ls *loginHandler) login(c *Call, q *api.LoginRequest) {
	if n := len(q.GetPassword()); n > password.MaxSize || len(q.GetIdentity()) > rbac.MaxIdentity {
		ls.reject(c, apierror.Invalid("got an identity of %d bytes and a password of %d: must be at most %d and %d bytes",
			len(q.GetIdentity()), n, rbac.MaxIdentity, password.MaxSize))
		return
	}
	ls.reads.runAfterCatchUp(c, func() { // the password may be newer than what this node has applied
		known := ls.machine().PermissionTable().Password(q.GetIdentity())
		key := ls.loginKey(known, q)
		if r, ok := ls.cache.Get(key); ok && known != nil {
			if x := ls.machine().PermissionTable().Credential(r.id); x != nil && !x.Due(int64(ls.machine().Now())) {
				ls.respondWithToken(c, r.token)
				return
			}
			ls.cache.Delete(key)
		}
		ls.joinPendingLogin(c, key, known, q.GetPassword())
	})
}

// joinPendingLogin adds a call to the pending login with the same key, or starts that login.
func (ls *loginHandler) joinPendingLogin(c *Call, key string, known *rbac.Password, password string) {
	if p, ok := ls.pending.Get(key); ok {
		p.calls = append(p.calls, c)
		return
	}
	p := &pendingLogin{calls: []*Call{c}, storedHash: known, password: password}
	ls.pending.Set(key, p)
	ls.cfg.Secrets.Compare(c, known, password, func(right bool) { ls.onPasswordCompared(key, right) })
	if c.IsFinished() && !p.committing {
		ls.pending.Delete(key)
	}
}

// restartOrphanedLogins restarts the pending logins whose first call has ended. [Secrets.Compare] may have rejected that call, and then
// reports no result.
func (ls *loginHandler) restartOrphanedLogins() {
	var orphaned []string
	for key, p := range ordered.All(ls.pending) {
		if !p.committing && p.calls[0].IsFinished() {
			orphaned = append(orphaned, key)
		}
	}
	for _, key := range orphaned {
		p, _ := ls.pending.Get(key)
		ls.finish(key, func(c *Call) { ls.joinPendingLogin(c, key, p.storedHash, p.password) })
	}
}

// stop rejects all pending logins.
func (ls *loginHandler) stop() {
	for _, p := range ordered.All(ls.pending) {
		for _, c := range p.calls {
			ls.reject(c, apierror.Stopping())
		}
	}
}

// finish removes a pending login, and calls respond with each of its calls that is still open.
func (ls *loginHandler) finish(key string, respond func(*Call)) {
	p, _ := ls.pending.Get(key)
	ls.pending.Delete(key)
	for _, c := range p.calls {
		if !c.IsFinished() {
			respond(c)
		}
	}
}

// loginKey returns the key of a login in ls.cache and ls.pending.
func (ls *loginHandler) loginKey(known *rbac.Password, q *api.LoginRequest) string {
	h := hmac.New(sha256.New, ls.hmacKey[:])
	if known != nil {
		h.Write(known.Salt[:]) // a new password has a new salt, which invalidates cached logins
	}
	h.Write([]byte(q.GetIdentity() + "\x00" + q.GetPassword()))
	return string(h.Sum(nil))
}

// onPasswordCompared continues a pending login after its password was checked. It issues an access token if the password was
// right.
func (ls *loginHandler) onPasswordCompared(key string, right bool) {
	pending, ok := ls.pending.Get(key)
	if !ok || pending.committing { // the login was restarted, and the other hash finished first
		return
	}
	if !right {
		ls.finish(key, ls.rejectWrongPassword)
		return
	}
	pending.committing = true
	c, known := pending.calls[0], pending.storedHash
	var random [accesstoken.Random]byte
	ls.cfg.Secrets.Random(random[:])
	token := accesstoken.New(random)
	op := &machine.Login{ID: token.ID(), Identity: known.Identity, Hash: token.Hash(), Salt: known.Salt}
	from := ls.authorizer.auditActor(c.Caller, c.Address)
	ls.cell.SubmitCommand(ls.now(), machine.Command{Sender: from, Op: op}, func(p machine.Reply, err error) {
		ls.logAudit(from, p.Audit)
		switch {
		case err != nil:
			ls.finish(key, func(c *Call) { ls.reject(c, apierror.FromError(err)) })
		case p.Code == machine.PermissionDenied: // the identity is blocked, or its password has just changed
			ls.finish(key, ls.rejectWrongPassword)
		case p.Code != machine.OK:
			ls.finish(key, func(c *Call) { ls.reject(c, replyError(ls.machine(), &p)) })
		default:
			if ls.cache.Len() >= maxCachedLogins {
				ls.cache.DeleteAt(int(key[0]) * maxCachedLogins / 256) // evict a random entry
			}
			ls.cache.Set(key, cachedLogin{token.ID(), token.Reveal()})
			ls.finish(key, func(c *Call) { ls.respondWithToken(c, token.Reveal()) })
		}
	})
}

// rejectWrongPassword rejects a login with one fixed message, which does not reveal the cause.
func (ls *loginHandler) rejectWrongPassword(c *Call) {
	ls.cfg.Secrets.RespondToLogin(c, &api.Response{Error: apierror.Unauthenticated("the name or the password is wrong")}, true)
}

func (ls *loginHandler) respondWithToken(c *Call, token string) {
	lasts := uint64(time.Duration(rbac.LoginLifetime) * time.Microsecond / time.Millisecond)
	response := &api.Response{Result: &api.Response_Login{Login: &api.LoginResponse{Token: token, ExpiresInMs: lasts}}}
	ls.cfg.Secrets.RespondToLogin(c, response, false)
}
