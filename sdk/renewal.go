package sdk

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
)

const (
	// leastRenewal is the shortest pause between attempts to show a newer credential.
	leastRenewal = time.Second
	// renewalPatience is how long an answer to one may take.
	renewalPatience = 10 * time.Second
)

// renewCredential reads the client's credential again when four fifths of its time have passed, and
// sends it to the node. While the file still has the old one, it tries again. If the credential
// expires nevertheless, the connection ends, and the next one reads the credential again.
func (l *conn) renewCredential() {
	for left := l.Expires; left > 0; {
		pause := max(left*4/5, leastRenewal)
		if !rest(l.Context(), pause) {
			return
		}
		next, err := l.showCredential()
		if err != nil {
			l.log.Debug("cannot renew the credential", "endpoint", l.Endpoint, "error", err)
			next = left - pause
		}
		left = next
	}
}

// showCredential sends the credential and returns for how long it is valid; 0: for ever.
func (l *conn) showCredential() (time.Duration, error) {
	text, err := l.cfg.Credential(nil) // the connection may have it, or would not be there
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(l.Context(), renewalPatience)
	defer cancel()
	resp, err := l.conns.calls.do(ctx, "authenticate", "", &api.Request{Op: &api.Request_Authenticate{Authenticate: &api.AuthenticateRequest{
		Cell: l.cfg.Cell, Credential: text,
	}}}, perConn)
	left := millis(resp.GetAuthenticate().GetExpiresInMs())
	l.warnOfExpiry(resp.GetAuthenticate().GetExpiresSoon(), left)
	return left, err
}

// warnOfExpiry tells the program once that its access token has to be replaced soon.
func (l *conn) warnOfExpiry(soon bool, left time.Duration) {
	if l.conns.warned.Swap(soon) || !soon {
		return
	}
	at := time.Now().Add(left)
	l.log.Warn("the access token expires soon", "expires", at)
	if l.cfg.CredentialExpires != nil {
		l.wg.Go(func() { l.cfg.CredentialExpires(at) }) // which may be slow: sessions are kept alive meanwhile
	}
}
