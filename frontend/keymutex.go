package frontend

import (
	"context"
	"sync"
)

// KeyMutex is a mutex for each key. It has an entry for each key that is locked, so at most one for each request in flight.
// The zero value is ready.
type KeyMutex struct {
	mu    sync.Mutex
	byKey map[string]*keyLock
}

type keyLock struct {
	held  chan struct{} // has an element while the key is locked
	users int           // the holder and the waiters
}

// Lock locks a key until unlock is called. unlock is nil if ctx ends first. waited reports whether another goroutine held the key.
func (m *KeyMutex) Lock(ctx context.Context, key string) (unlock func(), waited bool) {
	m.mu.Lock()
	l := m.byKey[key]
	if l == nil {
		if m.byKey == nil {
			m.byKey = map[string]*keyLock{}
		}
		l = &keyLock{held: make(chan struct{}, 1)}
		m.byKey[key] = l
	}
	l.users++
	waited = l.users > 1
	m.mu.Unlock()
	leave := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		l.users--
		if l.users == 0 {
			delete(m.byKey, key)
		}
	}
	select {
	case l.held <- struct{}{}:
		return func() {
			<-l.held
			leave()
		}, waited
	case <-ctx.Done():
		leave()
		return nil, waited
	}
}
