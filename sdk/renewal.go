package sdk

import (
	"bytes"
	"context"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

const (
	// minRenewalInterval is the shortest time between two attempts to renew the connection's credential.
	minRenewalInterval = time.Second
	// renewalTimeout is how long the client waits for the response to a renewal.
	renewalTimeout = 10 * time.Second
	// finalExpiryNotice is the remaining lifetime from which on any credential that was not renewed causes a warning. It is short,
	// because the file of a JWT is usually renewed shortly before its end.
	finalExpiryNotice = 30 * time.Second
)

// renewCredential reads the client's credential again after 80% of its remaining lifetime, and sends it to the node. It repeats
// this if the file still has the old credential. If the credential expires anyway, the connection ends, and the next connection
// reads the credential again. A connection cannot replace its client certificate, so for a certificate the renewal only
// finds out whether a warning is due.
func (l *conn) renewCredential() {
	certificate := l.cfg.identifyingCertificate()
	for left := l.CredentialTTL; left > 0; {
		pause := max(left*4/5, minRenewalInterval)
		if !sleep.For(l.Context(), pause) {
			return
		}
		if !bytes.Equal(certificate, l.cfg.identifyingCertificate()) {
			return // The certificate was renewed, and the next connection presents the new one.
		}
		next, soon, err := l.reauthenticate()
		if err != nil {
			l.log.Debug("cannot renew the credential", "endpoint", l.Endpoint, "error", err)
			next = left - pause
		}
		isUnrenewed := (err != nil || next > 0) && next <= max(left-pause/2, minRenewalInterval)
		soon = soon || (isUnrenewed && next <= finalExpiryNotice)
		if l.Context().Err() == nil && (soon || err == nil) {
			l.warnOfExpiry(soon, next)
		}
		left = next
	}
}

// hasToken reports whether the client has an access token or a JWT, which takes precedence over a client certificate.
func (c *Config) hasToken() bool { return c.GetCredential != nil || c.CredentialFile != "" }

// identifyingCertificate returns the client certificate that would identify a new connection, or nil if none is known.
func (c *Config) identifyingCertificate() []byte {
	if c.hasToken() {
		return nil
	}
	secure := c.GetTLS()
	if secure == nil || len(secure.Certificates) == 0 {
		return nil
	}
	return bytes.Join(secure.Certificates[0].Certificate, nil)
}

// reauthenticate sends the current credential to the node, and returns how long it stays valid, or 0 if it never expires.
func (l *conn) reauthenticate() (left time.Duration, expiresSoon bool, err error) {
	text, err := l.cfg.Credential(nil) // The handshake has already checked that this connection may carry a credential.
	if err != nil {
		return 0, false, err
	}
	ctx, cancel := context.WithTimeout(l.Context(), renewalTimeout)
	defer cancel()
	resp, err := l.conns.calls.do(ctx, "authenticate", "", &api.Request{
		Op: &api.Request_Authenticate{Authenticate: &api.AuthenticateRequest{
			Cell: l.cfg.Cell, Credential: text,
		}},
	}, connScoped)
	return convert.Duration(resp.GetAuthenticate().GetExpiresInMs()), resp.GetAuthenticate().GetExpiresSoon(), err
}

// warnOfExpiry tells the application once that its credential expires soon.
func (l *conn) warnOfExpiry(soon bool, left time.Duration) {
	if l.conns.expiryWarned.Swap(soon) || !soon {
		return
	}
	at := time.Now().Add(left)
	message := "the client certificate expires soon"
	if l.cfg.hasToken() {
		message = "the access token expires soon"
	}
	if l.cfg.CredentialExpires == nil {
		l.wg.Go(func() { l.loggerOrDefault().Warn(message, "expires", at, "endpoint", l.Endpoint) }) // The default log may block.
		return
	}
	l.log.Warn(message, "expires", at)
	l.wg.Go(func() { l.cfg.CredentialExpires(at) }) // A slow callback must not delay keep-alives.
}
