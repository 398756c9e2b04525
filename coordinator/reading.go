package coordinator

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/internal/memorybudget"
)

// Reading counts the responses that one client has requested but not read yet. They count towards the node's limit on response
// memory.
type Reading struct {
	server      *cellServer
	caller      Caller
	reservation admission.Reservation
}

// readingKey is the context key of a [Reading].
type readingKey struct{}

// withReading returns a context whose requests are counted in a new Reading.
func (s *cellServer) withReading(ctx context.Context, who Caller) (context.Context, *Reading) {
	r := &Reading{server: s, caller: who, reservation: admission.Reservation{Budget: &s.cfg.load.Responses}}
	return context.WithValue(ctx, readingKey{}, r), r
}

// readingOf returns the Reading of a context, or nil.
func readingOf(ctx context.Context) *Reading {
	r, _ := ctx.Value(readingKey{}).(*Reading)
	return r
}

func (r *Reading) tenant(ctx context.Context) string {
	return r.server.admission.TenantName(r.server.callerFor(ctx, r.caller), r.caller.Address)
}

// Reserve waits for memory for the responses to several requests, which have this total size. The requests then do not wait one by one.
func (r *Reading) Reserve(ctx context.Context, bytes int) *api.Error {
	return r.reservation.Reserve(ctx, bytes, func() string { return r.tenant(ctx) })
}

// Add counts a finished response, even if that exceeds the limit.
func (r *Reading) Add(ctx context.Context, bytes int) {
	r.reservation.Add(bytes, func() string { return r.tenant(ctx) })
}

// SpareMemory returns how many bytes the node could spend on a response that must be held in memory whole.
func (r *Reading) SpareMemory() int { return r.reservation.Budget.Memory().Spare() }

// MaxBufferedBytes returns how many bytes the reader of a [LocalStream] may count with Add, and still leave space for the stream's
// next message.
func (r *Reading) MaxBufferedBytes() int { return r.reservation.Budget.Memory().MaxBufferedBytes() }

// MayGrowTo reports whether the node has the memory for a response that must be held in memory whole, and that has grown to size bytes.
// Otherwise it returns the limit in bytes. It may wait a second for a garbage collection.
func (r *Reading) MayGrowTo(ctx context.Context, size int) (ok bool, limit int) {
	return r.reservation.MayGrowTo(ctx, size, memoryMeter{r.server})
}

// Bytes returns the number of bytes that are counted.
func (r *Reading) Bytes() int { return r.reservation.Bytes() }

// Read records that the client has read a part of the responses, or that this part was dropped.
func (r *Reading) Read(bytes int) { r.reservation.Release(bytes) }

// End records that the client has read all responses or is gone. It may be called more than once.
func (r *Reading) End() { r.Read(r.Bytes()) }

// memoryMeter implements [admission.MemoryMeter] with the garbage collector that the cells of a node share.
type memoryMeter struct{ s *cellServer }

// Measure implements [admission.MemoryMeter].
func (m memoryMeter) Measure() (u memorybudget.Usage, current bool) {
	current = m.s.cfg.shared.gc.Collect()
	return m.s.readMemory(), current
}

// AwaitMeasurement implements [admission.MemoryMeter].
func (m memoryMeter) AwaitMeasurement(ctx context.Context) memorybudget.Usage {
	m.s.cfg.shared.gc.Await(ctx)
	return m.s.readMemory()
}

// readMemory returns the node's memory use as of the last garbage collection, and passes it on to the budget for responses.
func (s *cellServer) readMemory() (u memorybudget.Usage) {
	u.Needed, u.Limit = s.cfg.measureMemory()
	s.cfg.load.Responses.SetMemory(u)
	return u
}
