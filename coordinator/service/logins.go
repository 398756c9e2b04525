package service

import (
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/internal/ordered"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/accesstoken"
	"github.com/conch-lock/conch/rights/password"
)

// maxRecent is how many logins a node remembers.
const maxRecent = 1024

// Secrets does what takes chance, the network or much processor time.
type Secrets interface {
	// Random fills b.
	Random(b []byte)
	// Showing returns a caller on the same connection that shows another credential. It may block, and is called while a
	// request is prepared.
	Showing(was Caller, credential string) Caller
	// Compare submits then with whether a password is right, or refuses the call. known is nil if the identity has none.
	Compare(c *Call, known *rights.Password, text string, then func(right bool))
	// Answer answers a login after the delay that wrong passwords from its address have earned.
	Answer(c *Call, r *api.Response, wrong bool)
}

// logins makes access tokens for clients that know a password.
type logins struct {
	*loop
	// A client that logs in again soon gets the same access token, without a hash and without an entry in the log. The key
	// of a login is a hash of what was shown, under a random secret.
	recent ordered.Map[string, recentLogin]
	secret [32]byte
}

// recentLogin is an access token that was given out for a password.
type recentLogin struct{ id, token string }

func newLogins(l *loop) *logins {
	ls := &logins{loop: l, recent: ordered.NewMap[string, recentLogin]()}
	l.cfg.Secrets.Random(ls.secret[:])
	return ls
}

func (ls *logins) login(c *Call, q *api.LoginRequest) {
	if n := len(q.GetPassword()); n > password.MaxSize || len(q.GetIdentity()) > rights.MaxIdentity {
		ls.refuse(c, refusal.Invalid("got an identity of %d bytes and a password of %d: must be at most %d and %d bytes",
			len(q.GetIdentity()), n, rights.MaxIdentity, password.MaxSize))
		return
	}
	ls.reads.then(c, func() { // the password may be newer than what this node has applied
		known := ls.machine().Rights().Password(q.GetIdentity())
		key := ls.keyOf(known, q)
		if r, ok := ls.recent.Get(key); ok && known != nil {
			if x := ls.machine().Rights().Credential(r.id); x != nil && !x.Due(int64(ls.machine().Now())) {
				ls.answer(c, r.token)
				return
			}
			ls.recent.Delete(key)
		}
		ls.cfg.Secrets.Compare(c, known, q.GetPassword(), func(right bool) { ls.compared(c, known, key, right) })
	})
}

// keyOf is the key under which a login is remembered.
func (ls *logins) keyOf(known *rights.Password, q *api.LoginRequest) string {
	h := hmac.New(sha256.New, ls.secret[:])
	if known != nil {
		h.Write(known.Salt[:]) // another one for each password that is set
	}
	h.Write([]byte(q.GetIdentity() + "\x00" + q.GetPassword()))
	return string(h.Sum(nil))
}

// compared goes on when the password is known to be right or wrong.
func (ls *logins) compared(c *Call, known *rights.Password, key string, right bool) {
	if !right {
		ls.wrong(c)
		return
	}
	var random [accesstoken.Random]byte
	ls.cfg.Secrets.Random(random[:])
	token := accesstoken.New(random)
	op := &machine.Login{Login: rights.Login{ID: token.ID(), Identity: known.Identity, Hash: token.Hash(), Salt: known.Salt}}
	from := ls.gate.asker(c.Caller, c.Address)
	ls.cell.SubmitCommand(ls.now(), machine.Command{Asker: from, Op: op}, func(p machine.Reply, err error) {
		ls.logAudit(from, p.Audit)
		switch {
		case err != nil:
			ls.refuse(c, refusal.Of(err))
		case p.Code == machine.NotEnabled:
			ls.refuse(c, ls.cfg.Peers.NotEnabled(""))
		case p.Code == machine.PermissionDenied: // blocked, or the password has just changed
			ls.wrong(c)
		case p.Code != machine.OK:
			ls.refuse(c, refusalOf(ls.machine(), &p))
		default:
			if ls.recent.Len() >= maxRecent {
				ls.recent.DeleteAt(int(key[0]) * maxRecent / 256) // any one
			}
			ls.recent.Set(key, recentLogin{token.ID(), token.Reveal()})
			ls.answer(c, token.Reveal())
		}
	})
}

// wrong refuses a login in the same words, whatever is wrong.
func (ls *logins) wrong(c *Call) {
	ls.cfg.Secrets.Answer(c, &api.Response{Error: refusal.Unauthenticated("the name or the password is wrong")}, true)
}

func (ls *logins) answer(c *Call, token string) {
	lasts := uint64(time.Duration(rights.LoginLasts) * time.Microsecond / time.Millisecond)
	ls.cfg.Secrets.Answer(c, &api.Response{Result: &api.Response_Login{Login: &api.LoginResponse{Token: token, ExpiresInMs: lasts}}}, false)
}
