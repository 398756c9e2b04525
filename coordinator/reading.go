package coordinator

import (
	"context"
	"runtime"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/admission"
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
func (r *Reading) SpareMemory() int { return r.reservation.Budget.SpareMemory() }

// MeasureSpareMemory is like SpareMemory, but collects garbage and measures again, because the last measurement may miss recent
// writes, or include responses that have been sent since. That is slow, so call it only for a response that may not fit.
func (r *Reading) MeasureSpareMemory() int {
	runtime.GC()
	r.reservation.Budget.SetMemoryUse(r.server.cfg.measureMemory())
	return r.SpareMemory()
}

// Bytes returns the number of bytes that are counted.
func (r *Reading) Bytes() int { return r.reservation.Bytes() }

// Read records that the client has read a part of the responses, or that this part was dropped.
func (r *Reading) Read(bytes int) { r.reservation.Release(bytes) }

// End records that the client has read all responses or is gone. It may be called more than once.
func (r *Reading) End() { r.Read(r.Bytes()) }
