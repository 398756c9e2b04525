package coordinator

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/memorybudget"
)

// reclaimLogInterval limits the log messages about evicted connections, and those about each cell's early compactions.
const reclaimLogInterval = time.Minute

// memoryReclaimer makes old history and idle connections give way before a node has to reject requests. [memorybudget.Usage.Ceiling]
// decides how much of each may stay.
//
// Each node looks after its own memory. A follower sends the ordinary Compact command to the leader, which therefore needs to know
// nothing about the follower's other cells, and may run any version.
type memoryReclaimer struct {
	measure   func() (u memorybudget.Usage, collections uint64)
	cells     func() []*cellServer
	port      *clientport.Listener
	responses *admission.ResponseBudget
	gc        *sysinfo.GarbageCollector
	log       zerolog.Logger

	evictions atomic.Uint64 // total number of evicted connections

	// Only the goroutine of run uses the following fields.
	collections  uint64 // the number of garbage collections at the last step
	countedBytes uint64 // the memory of the history and the connections at the last of these collections
	loggedAt     time.Time
}

func (s *Server) newMemoryReclaimer() *memoryReclaimer {
	return &memoryReclaimer{
		measure: sysinfo.MeasureMemory, cells: s.cells.runningServers, port: s.listener, responses: &s.load.Responses,
		gc: &s.defaultCell.cfg.shared.gc, log: s.log,
	}
}

// run takes a step at each tick, until ctx ends. The steps share the wake-ups of the cells, whose clock is hostNow.
func (r *memoryReclaimer) run(ctx context.Context, hostNow func() time.Duration) {
	timer := time.NewTimer(tickInterval)
	defer timer.Stop()
	for {
		timer.Reset(tickInterval - hostNow()%tickInterval)
		select {
		case <-timer.C:
			r.step()
		case <-ctx.Done():
			return
		}
	}
}

func (r *memoryReclaimer) step() {
	measured, collections := r.measure()
	if measured.Limit == 0 {
		return
	}
	measured = measured.Without(uint64(r.responses.Used())) // unread responses have their own limit
	// 1. Add up the history and the connections.
	cells := r.cells()
	sizes := make([]uint64, len(cells), len(cells)+1)
	held, dropping := uint64(r.port.Stats().Connections)*memorybudget.ConnectionBytes, uint64(0)
	var growth uint64
	for i, cell := range cells {
		growth += cell.history.growth(cell.cfg.hostNow())
		total := cell.history.totalBytes.Load()
		sizes[i] = min(total, cell.history.retainedBytes.Load())
		held, dropping = held+total, dropping+total-sizes[i]
	}
	// 2. The measurement dates from the last garbage collection, so correct it by their growth since then. The node thus keeps up with
	// a fast writer, and frees nothing twice, without forcing a collection.
	if collections != r.collections {
		r.collections, r.countedBytes = collections, held
	}
	current := measured.With(held).Without(r.countedBytes)
	if measured.IsShort(true, 0) && !current.IsShort(true, 0) {
		r.gc.Collect() // Only a measurement ends a shortage, and a node that rejects writes rarely collects.
	}
	// 3. Shrink the consumers that exceed the ceiling.
	u := current.Without(dropping)
	if !u.NeedsReclaim(growth) {
		return
	}
	idleBytes := uint64(r.port.IdleConnections()) * memorybudget.ConnectionBytes
	ceiling, ok := u.Ceiling(append(sizes, idleBytes), growth)
	if !ok {
		return
	}
	for i, cell := range cells {
		if sizes[i] > ceiling {
			cell.compactEarly(ceiling, u)
		}
	}
	if idleBytes > ceiling {
		r.evictIdleConns(int(ceiling/memorybudget.ConnectionBytes), u)
	}
}

func (r *memoryReclaimer) evictIdleConns(keep int, u memorybudget.Usage) {
	evicted := r.port.EvictIdle(keep)
	r.evictions.Add(uint64(evicted))
	if evicted > 0 && time.Since(r.loggedAt) >= reclaimLogInterval {
		r.loggedAt = time.Now()
		r.log.Warn().Int("evicted", evicted).Int("idle_kept", keep).Uint64("needed_bytes", u.Needed).Uint64("limit_bytes", u.Limit).
			Msg("idle connections evicted to free memory")
	}
}

// historyMemory is the estimated memory of a cell's history on this node, and the state of its early compactions.
type historyMemory struct {
	// The loop publishes the sizes. retainedBytes excludes what is about to be freed anyway: the history that is compacted, and
	// the old rows that snapshots pin. Otherwise each compaction during a snapshot would cause the next.
	totalBytes, retainedBytes atomic.Uint64
	// recentBytes is the growth during the [memorybudget.ReclaimTime] before the last entry. The entries' own times count, so that
	// replaying the log or catching up does not look like a burst.
	recentBytes atomic.Uint64
	publishedAt atomic.Int64 // the host's time at the last entry
	compacting  atomic.Bool  // an early compaction is queued, or waits for its reply

	// Only the loop uses the following fields.
	bytesPerStoredByte float64 // the ratio of the estimate to [store.Store.HistoryMemory]
	earlyCompactions   uint64  // total number of early compactions that this node has requested successfully
	loggedAt           time.Time
}

// publish updates the sizes. They include the records of free locks and elections, which compaction removes with their history.
func (h *historyMemory) publish(m *machine.Machine, now time.Duration) {
	s := m.Store()
	total, retained := s.HistoryMemory()
	released := max(0, int(s.Len(store.Locks)+s.Len(store.Elections))-m.Locks().LockedCount()-m.Elections().LedCount())
	h.bytesPerStoredByte = 1 + float64(released)*memorybudget.ReleasedRecordBytes/float64(max(total, 1))
	h.totalBytes.Store(uint64(float64(total)*h.bytesPerStoredByte) + uint64(s.PinnedBytes()))
	h.recentBytes.Store(uint64(s.HistoryMemorySince(m.WallMillis() - memorybudget.ReclaimTime.Milliseconds())))
	h.retainedBytes.Store(uint64(float64(retained) * h.bytesPerStoredByte))
	h.publishedAt.Store(int64(now))
}

// growth returns recentBytes, unless the cell has been idle for so long that this growth is over.
func (h *historyMemory) growth(now time.Duration) uint64 {
	if now-time.Duration(h.publishedAt.Load()) > memorybudget.ReclaimTime {
		return 0
	}
	return h.recentBytes.Load()
}

// compactEarly starts to compact the cell's history to keepBytes of memory, because the node's memory use is u. Any goroutine may call
// it. After a failure, the next step of [memoryReclaimer] tries again.
func (s *cellServer) compactEarly(keepBytes uint64, u memorybudget.Usage) {
	h := &s.history
	if h.compacting.Swap(true) {
		return
	}
	if err := s.loop.Group.Do(func() { s.loop.RunRecovering(func() { s.submitEarlyCompaction(keepBytes, u) }) }); err != nil {
		h.compacting.Store(false)
	}
}

func (s *cellServer) submitEarlyCompaction(keepBytes uint64, u memorybudget.Usage) {
	h := &s.history
	oldMillis := s.cell.WallMillis() - memorybudget.LargeChangeRetention.Milliseconds()
	revision := s.cell.Machine().Store().RevisionKeeping(int64(float64(keepBytes)/h.bytesPerStoredByte), oldMillis)
	if revision == 0 || s.loop.StateLost() {
		h.compacting.Store(false)
		return
	}
	s.cell.Submit(s.loop.Now(), &machine.Compact{Revision: revision}, func(p machine.Reply, err error) {
		h.compacting.Store(false)
		if err != nil || p.Code != machine.OK { // for example, another node has compacted further
			return
		}
		h.earlyCompactions++
		if time.Since(h.loggedAt) >= reclaimLogInterval {
			h.loggedAt = time.Now()
			s.log.Warn().Uint64("revision", revision).Uint64("kept_bytes", keepBytes).Uint64("needed_bytes", u.Needed).
				Uint64("limit_bytes", u.Limit).Msg("history compacted early to free memory")
		}
	})
}
