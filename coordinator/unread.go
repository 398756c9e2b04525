package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
)

// Bounds of the answers that clients have not read yet, all together. They may have a part of the
// memory of the node.
const (
	unreadPart  = 8 // an eighth
	leastUnread = 32 << 20
	mostUnread  = 512 << 20
	// smallAnswer is the size up to which an answer does not count: the kernel takes it at once.
	smallAnswer = 64 << 10
	// roomPatience is how long a request waits until there is room for its answer.
	roomPatience = 5 * time.Second
)

// unread bounds the memory of answers, from when they are made until their clients have taken them.
//
// A tenant may use as much as it leaves free. So one that takes all it can get has half, and two have a third
// each: the next one finds room at once, and nobody has to give anything back for it.
type unread struct {
	mu      sync.Mutex
	part    int64 // of the memory of the node; 0: that has no limit
	used    int64
	by      map[string]int64 // bytes of each tenant
	waiting []*awaitedRoom   // in the order in which they are served
}

// awaitedRoom is a request that waits until there is room for its answer.
type awaitedRoom struct {
	tenant string
	bytes  int64
	timer  *time.Timer
	then   func(room bool) // called once, on any goroutine
}

// fit gives the answers their part of the memory of the node; 0: that has no limit.
func (u *unread) fit(memory uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.part = 0; memory != 0 {
		u.part = int64(min(max(memory/unreadPart, leastUnread), mostUnread))
	}
}

// limit is how many bytes there may be. It needs mu.
func (u *unread) limit() int64 { return cmp.Or(u.part, mostUnread) }

// total is how many bytes count.
func (u *unread) total() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.used
}

// fits reports whether there is room for a tenant's answer. It needs mu.
func (u *unread) fits(tenant string, bytes int64) bool {
	return min(bytes, u.limit())+u.by[tenant] <= u.limit()-u.used
}

// full reports whether there is no room for anybody.
func (u *unread) full() bool { return !u.has("", smallAnswer) }

// has reports whether there is room for more answers of a tenant.
func (u *unread) has(tenant string, bytes int64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.fits(tenant, bytes)
}

// add counts bytes of a tenant, also where there is no room. Below 0 they are free again.
func (u *unread) add(tenant string, bytes int64) {
	if bytes == 0 {
		return
	}
	u.mu.Lock()
	u.count(tenant, bytes)
	var ready []*awaitedRoom
	if bytes < 0 {
		ready = u.serve()
	}
	u.mu.Unlock()
	if len(ready) > 0 {
		go func() { // the caller may hold what answering needs
			for _, a := range ready {
				a.then(true)
			}
		}()
	}
}

// count needs mu.
func (u *unread) count(tenant string, bytes int64) {
	if u.by == nil {
		u.by = map[string]int64{}
	}
	u.used += bytes
	if u.by[tenant] += bytes; u.by[tenant] == 0 {
		delete(u.by, tenant)
	}
}

// take counts the bytes of an answer before it is made, and reports true. If there is no room it reports false, and
// calls then once there is, or with false if that takes too long.
func (u *unread) take(tenant string, bytes int64, then func(room bool)) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.awaited(tenant) && u.fits(tenant, bytes) {
		u.count(tenant, bytes)
		return true
	}
	a := &awaitedRoom{tenant: tenant, bytes: bytes, then: then}
	a.timer = time.AfterFunc(roomPatience, func() {
		if u.giveUp(a) {
			then(false)
		}
	})
	u.waiting = append(u.waiting, a)
	return false
}

// awaited reports whether requests of a tenant wait already: later ones do not overtake them. It needs mu.
func (u *unread) awaited(tenant string) bool {
	for _, a := range u.waiting {
		if a.tenant == tenant {
			return true
		}
	}
	return false
}

// giveUp reports false if the request was served meanwhile.
func (u *unread) giveUp(a *awaitedRoom) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i, other := range u.waiting {
		if other == a {
			u.waiting = append(u.waiting[:i:i], u.waiting[i+1:]...)
			return true
		}
	}
	return false
}

// serve takes those from the queue for whose answers there is room. Tenants take turns. It needs mu.
func (u *unread) serve() (ready []*awaitedRoom) {
	for again := true; again; {
		again = false
		refused := map[string]bool{}
		for i, a := range u.waiting {
			if refused[a.tenant] || !u.fits(a.tenant, a.bytes) {
				refused[a.tenant] = true
				continue
			}
			a.timer.Stop()
			u.count(a.tenant, a.bytes)
			ready = append(ready, a)
			u.waiting = withTurn(u.waiting, i)
			again = true
			break
		}
	}
	return ready
}

// withTurn removes an element of the queue and puts the others of its tenant at the end.
func withTurn(queue []*awaitedRoom, served int) []*awaitedRoom {
	first, last := make([]*awaitedRoom, 0, len(queue)), []*awaitedRoom(nil)
	for i, a := range queue {
		switch {
		case i == served:
		case a.tenant == queue[served].tenant:
			last = append(last, a)
		default:
			first = append(first, a)
		}
	}
	return append(first, last...)
}

// noRoom refuses a request whose answer found no room. Nothing has happened.
func noRoom(tenant string) *api.Error {
	return refusal.Overloaded("too many unread responses for %s on this node: read them, request less data at a time, or send requests sequentially", tenant)
}

// payer names the tenant whose share of the node a caller uses: that of its quota, or its identity, or where it has none
// the address that it comes from. Any goroutine may call it.
func (g *gate) payer(c *caller, from fmt.Stringer) string {
	if g.whole != nil {
		return g.payerWithin(c, from) + " of " + g.whole.of
	}
	return g.payerWithin(c, from)
}

func (g *gate) payerWithin(c *caller, from fmt.Stringer) string {
	if s := g.spenderOf(c); s != nil && s.tenant != nil {
		return s.tenant.of
	}
	if t := g.table.Load(); t.Mode() != rights.Off {
		if id := c.Under(t, g.clock.Load()).Identity; id != rights.Anonymous {
			return id
		}
	}
	if from == nil {
		return rights.Anonymous
	}
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		host = from.String()
	}
	return "address " + host
}

// portion is what an answer has of the room; nil: nothing.
type portion struct {
	from   *unread
	tenant string
	bytes  int64
}

func (t *portion) free() {
	if t != nil {
		t.from.add(t.tenant, -t.bytes)
	}
}

// Reading is answers that one client has asked for and not read yet. They count towards what the node keeps for all
// clients.
type Reading struct {
	server *cellServer
	who    Caller

	mu       sync.Mutex
	tenant   string // that they count for; empty: none does yet
	bytes    int64
	reserved int64 // of them, for answers that are still to come
}

type readingKey struct{}

// Reading counts the answers to requests of a client with the returned context until [Reading.End].
func (l *Local) Reading(ctx context.Context, who Caller) (context.Context, *Reading) {
	return cmp.Or(l.serving(who), l.server.cell).counting(ctx, who)
}

func (s *cellServer) counting(ctx context.Context, who Caller) (context.Context, *Reading) {
	r := &Reading{server: s, who: who}
	return context.WithValue(ctx, readingKey{}, r), r
}

// readingOf returns nil if there is none.
func readingOf(ctx context.Context) *Reading {
	r, _ := ctx.Value(readingKey{}).(*Reading)
	return r
}

// payer names the tenant that the answers count for. It needs mu.
func (r *Reading) payer(ctx context.Context) string {
	if r.tenant == "" {
		r.tenant = r.server.gate.payer(r.server.login(ctx, r.who), r.who.Address)
	}
	return r.tenant
}

// Reserve waits until there is room for the answers to several requests, of so many bytes together. They do not wait one
// by one.
func (r *Reading) Reserve(ctx context.Context, bytes int) *api.Error {
	r.mu.Lock()
	tenant := r.payer(ctx)
	r.mu.Unlock()
	u, n, found := &r.server.load.unread, int64(bytes), make(chan bool, 1)
	if room := u.take(tenant, n, func(room bool) { found <- room }); !room {
		select {
		case room = <-found:
		case <-ctx.Done():
			go func() { // ends within roomPatience
				if <-found {
					u.add(tenant, -n)
				}
			}()
		}
		if !room {
			return noRoom(tenant)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes += n
	r.reserved += n
	return nil
}

// covers reports whether room for an answer was reserved.
func (r *Reading) covers(bytes int) bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reserved >= int64(bytes)
}

// Add counts an answer that was made, also where there is no room.
func (r *Reading) Add(ctx context.Context, bytes int) {
	if bytes <= smallAnswer {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := int64(bytes); r.reserved >= n {
		r.reserved -= n
	} else {
		r.bytes += n
		r.server.load.unread.add(r.payer(ctx), n)
	}
}

// Bytes is how many count.
func (r *Reading) Bytes() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int(r.bytes)
}

// Read notes that the client has taken a part of the answers, or that it was dropped.
func (r *Reading) Read(bytes int) {
	r.mu.Lock()
	n := max(0, min(int64(bytes), r.bytes))
	r.bytes -= n
	r.reserved = min(r.reserved, r.bytes)
	tenant := r.tenant
	r.mu.Unlock()
	r.server.load.unread.add(tenant, -n)
}

// End notes that the client has taken all answers, or is gone. It may be called more than once.
func (r *Reading) End() { r.Read(r.Bytes()) }
