package sso

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/conch-lock/conch/coordinator/issuers"
)

const (
	// renewalGrace is how long after its start a renewal may hold up a command that can do without the renewal: a command that is
	// exiting, or a command whose token has just expired.
	renewalGrace = time.Second
	// connectTimeout limits the wait for the file lock and the discovery document, which precede sending the refresh token.
	connectTimeout = 10 * time.Second
	// maxCheckInterval is the longest time between two checks of the login. Timers stand still while the machine is suspended, so
	// one long timer would fire too late.
	maxCheckInterval = 30 * time.Second
)

// Renewer supplies the token of a saved login, and renews the login in the background. Processes that use the same login share
// one renewal. A Renewer is safe for concurrent use, and must be closed before the process exits.
type Renewer struct {
	File File
	// DelayExit, if set, is called before a refresh token is sent. Until release is called, the process must not exit: the provider
	// may have replaced the refresh token, and would revoke the login if it received the old refresh token again.
	DelayExit func() (release func())

	mu      sync.Mutex
	running *renewal    // nil while no renewal is running
	timer   *time.Timer // triggers the next check of the login
	closed  bool
}

// renewal is one attempt to renew a login.
type renewal struct {
	started time.Time
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // the result, once done is closed

	// Guarded by Renewer.mu.
	sent, abandoned bool   // the refresh token was sent; the refresh token must no longer be sent
	releaseExit     func() // from Renewer.DelayExit
}

// Token returns the login's current token. While the token is valid, Token never waits for the provider.
func (r *Renewer) Token() (string, error) {
	l, err := r.File.read() // read the file each time, because another process may have renewed the login
	if err != nil {
		return "", err
	}
	expiredFor := time.Since(l.Expires)
	unusable := expiredFor >= issuers.Leeway // until then, nodes still accept the token
	attempt := r.schedule(l, unusable)
	switch {
	case attempt == nil || expiredFor < 0:
		return l.Token, nil
	case !unusable:
		attempt.waitForGrace()
	default:
		<-attempt.done
		if attempt.err != nil {
			return "", fmt.Errorf("the login has expired; run conch login --sso again: %w", attempt.err)
		}
	}
	l, err = r.File.read()
	if err != nil {
		return "", err
	}
	return l.Token, nil
}

// Close stops renewing. If a refresh token has been sent, Close waits until the response is saved, and calls slow if that takes
// long. Any other renewal is abandoned.
func (r *Renewer) Close(slow func()) {
	r.mu.Lock()
	r.closed = true
	if r.timer != nil {
		r.timer.Stop()
	}
	attempt := r.running
	r.mu.Unlock()
	if attempt == nil || attempt.waitForGrace() {
		return
	}
	r.mu.Lock()
	sent := attempt.sent
	attempt.abandoned = true
	r.mu.Unlock()
	if sent {
		slow()
	} else {
		attempt.cancel()
	}
	<-attempt.done
}

// waitForGrace waits until the renewal has ended or has run for renewalGrace. It reports whether the renewal has ended.
func (a *renewal) waitForGrace() bool {
	select {
	case <-a.done:
		return true
	case <-time.After(renewalGrace - time.Since(a.started)):
		return false
	}
}

// schedule starts a renewal if one is due, or else sets the timer. An urgent renewal starts even if an attempt has just failed.
// schedule returns the running renewal, or nil.
func (r *Renewer) schedule(l *Login, urgent bool) *renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.running != nil || l.RefreshToken == "" {
		return r.running
	}
	if wait := time.Until(l.renewalDue()); wait > 0 && !urgent {
		r.checkAfterLocked(min(wait, maxCheckInterval))
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	attempt := &renewal{started: time.Now(), cancel: cancel, done: make(chan struct{}), releaseExit: func() {}}
	r.running = attempt
	go func() {
		defer close(attempt.done)
		defer cancel()
		attempt.err = r.File.withLock(ctx, func() error { return r.renew(ctx, attempt, urgent) })
		r.mu.Lock()
		defer r.mu.Unlock()
		attempt.abandoned, r.running = true, nil
		attempt.releaseExit()
		r.checkAfterLocked(minRetryInterval)
	}()
	return attempt
}

// checkAfterLocked sets the timer for the next check of the login. The caller must hold r.mu.
func (r *Renewer) checkAfterLocked(wait time.Duration) {
	if r.timer != nil {
		r.timer.Stop()
	}
	if r.closed {
		return
	}
	r.timer = time.AfterFunc(wait, func() {
		if l, err := r.File.read(); err == nil { // an unreadable login is reported by the next call of Token
			r.schedule(l, false)
		}
	})
}

// renew renews the saved login, unless another process has just done so. The caller holds the file lock.
func (r *Renewer) renew(ctx context.Context, attempt *renewal, urgent bool) error {
	l, err := r.File.read()
	if err != nil {
		return err
	}
	if now := time.Now(); l.RefreshToken == "" || (now.Before(l.renewalDue()) && (!urgent || now.Before(l.Expires))) {
		return nil
	}
	next, err := l.refresh(ctx, func() bool { return r.beginSending(attempt) })
	if err != nil {
		l.Failed = time.Now()
		return cmp.Or(r.File.writeRenewalData(l), err)
	}
	if err := r.File.writeRenewalData(l); err != nil { // save the new refresh token first, because it cannot be requested again
		return err
	}
	return r.File.write(next)
}

// beginSending reports whether a renewal may still send its refresh token. If so, Close waits for the response.
func (r *Renewer) beginSending(attempt *renewal) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if attempt.abandoned {
		return false
	}
	attempt.sent = true
	if r.DelayExit != nil {
		attempt.releaseExit = r.DelayExit()
	}
	return true
}

// refresh exchanges the refresh token for a Login with a new ID token. If the provider rotates the refresh token, refresh updates
// l.RefreshToken, even if it returns an error. ctx applies only until maySend has allowed the refresh token to be sent.
func (l *Login) refresh(ctx context.Context, maySend func() bool) (*Login, error) {
	s, err := l.Provider.discover(ctx)
	if err != nil {
		return nil, err
	}
	requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	detach := context.AfterFunc(ctx, cancel)
	defer detach()
	form := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {l.RefreshToken}}
	tokens, err := s.requestTokens(requestCtx, form, func() bool { return maySend() && detach() })
	if err != nil {
		return nil, fmt.Errorf("cannot refresh the login at %s: %w", l.Provider.URL, err)
	}
	l.RefreshToken = cmp.Or(tokens.RefreshToken, l.RefreshToken)
	tokens.RefreshToken = l.RefreshToken
	// The token came straight from the token endpoint, so its signature need not be checked here (OpenID Connect Core, 3.1.3.7).
	// That saves a request for the provider's keys, which could fail. The cell checks the signature.
	return s.newLogin(tokens, &oidc.Config{ClientID: s.ClientID, InsecureSkipSignatureCheck: true}, "")
}
