//go:build linux && !portable_supervisor

package supervisor

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"sync"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

// maxSessions limits the sessions of all processes together. Further sessions are not listed, and so they expire.
const maxSessions = 1 << 20

// nonce is the random value that has opened a session.
type nonce [16]byte

// page has the open sessions of one connection.
type page struct{ nonces map[sdk.SessionID]nonce }

// sessionRegistry lists the sessions that the program has open. It is safe for concurrent use.
type sessionRegistry struct {
	changed chan struct{}    // has a value if the list has changed since the last receipt
	opened  chan admin.Death // has the first session that was listed since the last receipt

	mu    sync.Mutex
	pages map[*page]struct{} // those that are not empty
	count int                // of the sessions on all pages
}

func newSessionRegistry() *sessionRegistry {
	return &sessionRegistry{changed: make(chan struct{}, 1), opened: make(chan admin.Death, 1), pages: map[*page]struct{}{}}
}

// record applies a line that a library has written. It skips a damaged line.
func (b *sessionRegistry) record(p *page, line []byte) {
	id, n, isOpen, ok := parseLine(line)
	if !ok {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count -= len(p.nonces)
	delete(p.nonces, id)
	if isOpen && b.count+len(p.nonces) < maxSessions {
		p.nonces[id], b.pages[p] = n, struct{}{}
		offer(b.opened, admin.Death{Session: id, Nonce: n[:]})
	}
	b.count += len(p.nonces)
	if len(p.nonces) == 0 {
		delete(b.pages, p)
	}
	offer(b.changed, struct{}{})
}

// parseLine parses "+ID NONCE\n" or "-ID\n".
func parseLine(line []byte) (id sdk.SessionID, n nonce, isOpen, ok bool) {
	line, isWhole := bytes.CutSuffix(line, []byte("\n"))
	if !isWhole || len(line) == 0 {
		return 0, n, false, false
	}
	digits, hexNonce, hasNonce := bytes.Cut(line[1:], []byte(" "))
	number, err := strconv.ParseUint(string(digits), 10, 64)
	switch {
	case err != nil:
	case line[0] == '-' && !hasNonce:
		return sdk.SessionID(number), n, false, true
	case line[0] == '+' && len(hexNonce) == hex.EncodedLen(len(n)):
		_, err := hex.Decode(n[:], hexNonce)
		return sdk.SessionID(number), n, true, err == nil
	}
	return 0, n, false, false
}

// remove forgets the sessions of a page.
func (b *sessionRegistry) remove(p *page) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count -= len(p.nonces)
	clear(p.nonces)
	delete(b.pages, p)
	offer(b.changed, struct{}{})
}

// list returns up to limit sessions of all pages.
func (b *sessionRegistry) list(limit int) (deaths []admin.Death) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.pages {
		deaths = p.appendTo(deaths, limit)
	}
	return deaths
}

// appendTo appends the sessions of the page, until the result has limit entries. Only the goroutine that records the page's lines may call
// it without the registry's mutex.
func (p *page) appendTo(deaths []admin.Death, limit int) []admin.Death {
	for id, n := range p.nonces {
		if len(deaths) == limit {
			break
		}
		deaths = append(deaths, admin.Death{Session: id, Nonce: n[:]})
	}
	return deaths
}

// has reports whether a session is still listed.
func (b *sessionRegistry) has(d admin.Death) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.pages {
		if n, ok := p.nonces[d.Session]; ok && bytes.Equal(n[:], d.Nonce) {
			return true
		}
	}
	return false
}

// offer sends a value unless the channel is full.
func offer[T any](c chan<- T, value T) {
	select {
	case c <- value:
	default:
	}
}
