package coordinator

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/page"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// cellServer serves one cell on this node. The consensus drives it as its state machine,
// and it sends the resulting answers and events to clients.
//
// It has these parts. Each one alone changes its fields; the others call its methods.
//
//	loop         the queue of work, and the clock
//	reads        reads until the leader has confirmed them
//	streams      clients' streams, their watches, and what is written to them
//	attachments  which stream gets the events of which session
//	contention   which holders want to know who else waits
//	waits        unary calls that wait for an event
//	nodes        what the other nodes report, and who leads
//	health       whether this node serves
//	disks        whether enough nodes have room
//	hashes       comparisons of the nodes' states
//	transfers    changes of the leader that clients asked for
//	changes      changes of the members, asked for here or made as the leader
//	backups      copies of the state that clients read
//	settings     the first settings of the cell
//	memory       how much this node needs, and whether a node is short of it
//	inspection   answers about the state; it has no fields of its own
//	gate         judges requests by the rights and quotas of the cell
//	recency      refusals until the node is up to date
//	permissions  answers about the rights; it has no fields of its own
//	logins       makes access tokens for those who know a password
//	audit        answers about the audit, and who waits for its next event
//
// All of them belong to the goroutine that gives the group its turns; after the group
// has ended, to the one that ends the server.
type cellServer struct {
	*cell.Cell
	*loop
	attachments *attachments
	contention  *contention
	waits       *waits
	hashes      *hashes
	transfers   *transfers
	changes     *changes
	backups     *backups
	inspection  *inspection
	permissions *permissions
	audit       *audit
	health      *health
	settings    *settings
	disks       *disks
	memory      *memory
	page        *page.Page // nil in tests without a node
	background  func(func(ctx context.Context))
	host        host
	decoding    *decoding
	verifier    *issuers.Verifier

	proposed uint64 // entries
	moved    int64  // by corrections of the cell's wall time that were logged, in milliseconds
	// Of the state, for other goroutines.
	revision, compacted atomic.Uint64
}

// cellConfig is what the server of a cell needs of its node.
type cellConfig struct {
	Config
	cell string // its name
	self raftnode.NodeID
	boot uint32
	log  zerolog.Logger
	load *load
	host host
	// background runs f on a goroutine that the end of the node waits for.
	background func(f func(ctx context.Context))
	// expires is when the first certificate of the node does, in Unix milliseconds.
	expires func() int64
	// losses is how often the connection to another node was lost.
	losses func(raftnode.NodeID) uint64
	room   *diskRoom
}

var _ raftnode.Machine = (*cellServer)(nil)

// newCellServer makes the server of a new, empty state. It has no group yet.
func newCellServer(cfg cellConfig) *cellServer {
	l := &loop{cfg: cfg.Config, name: cfg.cell, self: cfg.self, log: cfg.log, load: cfg.load, begin: time.Now()}
	l.line = line{loop: l, of: map[string]*queue{}, stay: crowdedStay}
	l.reads = &reads{loop: l}
	l.gate = &gate{loop: l, recency: newRecency(l), refusals: newRefusals(&l.log), uses: uses{loop: l, gathered: map[string]string{}}}
	l.logins = newLogins(l, cfg.background)
	health := newHealth(l)
	l.nodes = &nodes{
		loop: l, reports: map[raftnode.NodeID]report{}, host: cfg.host, boot: cfg.boot, background: cfg.background,
		expires: cfg.expires, losses: cfg.losses, room: cfg.room, health: health,
	}
	in := &inspection{l}
	l.streams = &streams{loop: l, open: map[*stream]struct{}{}, hub: newHub(l, in)}
	waits := newWaits()
	l.gate.waits = waits
	s := &cellServer{
		loop: l, waits: waits, inspection: in, permissions: &permissions{l}, audit: &audit{loop: l}, hashes: newHashes(l, cfg.host, cfg.background), health: health,
		attachments: &attachments{loop: l, waits: waits, streams: map[sessions.ID]*stream{}},
		transfers:   &transfers{loop: l, background: cfg.background},
		changes:     newChanges(l, cfg.host, cfg.background),
		backups:     &backups{loop: l, open: map[*backup]struct{}{}, places: make(chan struct{}, maxBackups)},
		settings:    &settings{loop: l},
		memory:      &memory{loop: l, measure: measureMemory, background: cfg.background},
		background:  cfg.background, host: cfg.host, decoding: newDecoding(),
	}
	s.verifier = issuers.New(func(issuer string, err error) {
		cfg.log.Warn().Str("issuer", issuer).Err(err).Msg("the keys of an issuer cannot be fetched")
	})
	s.contention = &contention{loop: l, attachments: s.attachments, grants: map[locks.ClaimID]*contended{}}
	l.nodes.hashes, l.nodes.memory = s.hashes, s.memory
	s.disks = &disks{loop: l, transfers: s.transfers}
	s.Cell = cell.New(cell.Config{
		Self: l.self, Boot: cfg.boot, Limits: cfg.Limits, Patience: cfg.Patience,
		Members: s.members, Floor: machine.Level(cfg.host.Floor()), RaiseFloor: s.raiseFloor, MaxLevel: machine.Level(cfg.MaxLevel),
		Wall:   func() int64 { return time.Now().UnixMilli() },
		Send:   func(to raftnode.NodeID, payload []byte) bool { return l.group != nil && l.group.Send(to, payload) },
		Output: s.output, Leadership: s.leadership, Restored: s.restored,
	})
	l.cell = s.Cell
	s.Machine().ObserveLocks(func(at locks.Step, c *locks.Claim, why locks.Why) {
		if s.Leader() == s.self {
			l.load.metrics.locks.observe(at, c, why)
		}
	})
	return s
}

// join gives the server its group, on the group's goroutine.
func (s *cellServer) join(g group) {
	s.group = g
	s.leadership(s.Leader())
}

// Messages between the servers of a cell: a kind and its content. Package cell has the
// kinds below 0x80. A message of an unknown kind, or that cannot be read, is dropped.
const (
	messageReport   byte = iota + 0x80 // the state of the sender
	messageHash                        // a hash that the sender took
	messageWantHash                    // asks for a hash again
	messageTransfer                    // asks the leader to hand over
	messageRefusal                     // the hand-over failed
	messageChange                      // asks the leader to change the members
	messageChanged                     // the answer to that
)

// Receive implements [raftnode.Machine].
func (s *cellServer) Receive(from raftnode.NodeID, payload []byte) {
	defer s.settle()
	if len(payload) == 0 || payload[0] < 0x80 {
		s.Cell.Receive(from, payload)
		return
	}
	if s.group == nil {
		return // the sender repeats it
	}
	r := record.NewReader(payload[1:])
	s.guard(func() {
		switch payload[0] {
		case messageReport:
			s.nodes.receive(from, r)
		case messageHash:
			s.hashes.receive(from, r)
		case messageWantHash:
			s.hashes.resend(from, r)
		case messageTransfer:
			s.transfers.receive(from, r)
		case messageRefusal:
			s.transfers.refused(r)
		case messageChange:
			s.changes.receive(from, r)
		case messageChanged:
			s.changes.answered(r)
		}
	})
}

// Propose implements [raftnode.Machine].
func (s *cellServer) Propose(now time.Duration, maxBytes int) (payloads [][]byte, again time.Duration) {
	payloads, again = s.Cell.Propose(now, maxBytes)
	s.proposed += uint64(len(payloads))
	return payloads, again
}

// show lets other goroutines know the newest revisions.
func (s *cellServer) show() {
	st := s.machine().Store()
	s.revision.Store(st.Revision())
	s.compacted.Store(st.Compacted())
}

// output sends sessions and watches the events of the entries that were applied. A panic
// must not end the process here, because the state is not involved.
func (s *cellServer) output(out machine.Output) {
	defer s.settle()
	s.show()
	if by := s.Machine().Moved() - s.moved; by != 0 {
		s.moved += by
		s.log.Warn().Str("by", (time.Duration(by) * time.Millisecond).String()).Msg("the wall time of the cell was corrected")
	}
	s.guard(s.gate.follow)
	s.guard(func() { s.hashes.begin(out.Hashes) })
	s.guard(func() { s.attachments.events(out.Events) })
	s.guard(func() { s.contention.wanted(out.Wanted) })
	s.guard(func() { s.streams.hub.Changes(out.Changes) })
	if s.page != nil {
		s.guard(func() { s.page.Changed(out.Changes) })
	}
	s.guard(s.streams.hub.Compacted)
	s.guard(s.audit.changed)
}

// leadership handles a change of the leader.
func (s *cellServer) leadership(raftnode.NodeID) {
	defer s.settle()
	if s.group == nil {
		return
	}
	s.guard(func() {
		s.nodes.noteLeader()
		s.nodes.pushHint()
		s.nodes.send(s.now())
		s.transfers.sweep(s.now())
	})
}

// restored ends all streams after a snapshot replaced the state. The events in between
// are missing, so that clients must connect and attach their sessions again.
func (s *cellServer) restored() {
	defer s.settle()
	s.show()
	s.guard(s.gate.follow)
	s.streams.end(refuseStream("the node took over the state of another one: connect again"))
	s.waits.lose()
	s.backups.stop("the backup was given up: the node took over the state of another one")
	s.hashes.restored()
	if s.page != nil {
		s.page.Restored()
	}
}

// members lists the members of the group for the cell.
func (s *cellServer) members() (members []raftnode.NodeID, changing bool) {
	if s.group == nil {
		return nil, true
	}
	members, changing = s.group.Members()
	return members, changing || len(members) == 0
}

// raiseFloor makes the data directory refuse older programs, in the background.
func (s *cellServer) raiseFloor(level machine.Level) {
	s.background(func(context.Context) {
		if err := s.host.RaiseFloor(int(level)); err != nil {
			s.log.Error().Err(err).Msg("writing the lowest level that may open the data failed")
			s.submit(item{run: s.NotFloored})
			return
		}
		s.log.Info().Uint8("level", uint8(level)).Msg("the data directory refuses older programs from now on")
		s.submit(item{run: func() { s.Floored(level) }})
	})
}

// tick handles timeouts, every 100 ms.
func (s *cellServer) tick() {
	defer s.settle()
	now := s.now()
	s.guard(func() { s.Sweep(now) })
	s.guard(func() { s.waits.sweep(now) })
	s.guard(s.contention.sweep)
	s.guard(func() { s.hashes.sweep(now) })
	s.guard(func() { s.hashes.compare(now) })
	s.guard(func() { s.settings.sweep(now) })
	s.guard(func() { s.memory.sweep(now) })
	s.guard(func() { s.transfers.sweep(now) })
	s.guard(func() { s.streams.hub.Sweep(now) })
	s.guard(func() { s.health.sweep(now) })
	s.guard(func() { s.disks.sweep(now) })
	s.guard(func() { s.gate.sweep(now) })
	s.guard(func() { s.audit.sweep(now) })
	s.guard(func() { s.nodes.sweep(now) })
	s.guard(func() { s.changes.sweep(now) })
	s.guard(s.backups.sweep)
}

// sweepCell handles the timeouts of the cell alone.
func (s *cellServer) sweepCell() {
	defer s.settle()
	s.guard(func() { s.Sweep(s.now()) })
}

// endCalls ends all calls that wait; no command is taken any more.
func (s *cellServer) endCalls() {
	s.guard(s.Stop)
	s.guard(func() {
		s.gate.recency.stop()
		s.waits.stop()
		s.audit.stop()
		s.transfers.stop()
		s.changes.stop()
		s.hashes.stop()
		s.backups.stop(errStoppingNode.Message)
	})
}

// ended answers everything that still waits after the group has ended. The calling
// goroutine owns the server from then on.
func (s *cellServer) ended() {
	s.loop.stop()
	s.endCalls()
	s.reads.stop()
	s.streams.wake()
}
