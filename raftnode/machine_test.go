package raftnode

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"
)

// recordingMachine is a state machine that records every applied payload.
type recordingMachine struct {
	index, term  uint64
	values       []string
	queue        [][]byte // the payloads to propose
	proposed     []string // handed to raft as leader, and not yet applied, dropped or abandoned
	dropped      []string
	unknown      []string // the payloads in flight when the leadership was lost
	leaderTerm   uint64   // the term given to Lead, or 0 after StepDown
	leader       NodeID   // the leader given to StepDown
	received     []string
	restores     int
	lazyFollower NodeID        // the node that need not learn of commits immediately
	proposeAgain time.Duration // when Propose wants to be called again
	onApply      func(Entry)
	violations   []string
	paced        bool // propose one payload at a time, and no large payload while disksFull is set
	disksFull    bool
}

func (m *recordingMachine) Apply(entries []Entry) error {
	for _, e := range entries {
		if e.Index != m.index+1 {
			m.violations = append(m.violations, fmt.Sprintf("entry %d applied after %d", e.Index, m.index))
		}
		if m.leaderTerm != 0 && e.Term > m.leaderTerm {
			m.violations = append(m.violations,
				fmt.Sprintf("leads in term %d and applies entry %d of term %d", m.leaderTerm, e.Index, e.Term))
		}
		m.index, m.term = e.Index, e.Term
		if e.Data != nil {
			m.values = append(m.values, string(e.Data))
			if len(m.proposed) > 0 && m.proposed[0] == string(e.Data) {
				m.proposed = m.proposed[1:]
			} else if len(m.proposed) > 0 && m.leaderTerm == e.Term {
				m.violations = append(m.violations, fmt.Sprintf("applied %q while %q was expected", e.Data, m.proposed[0]))
			}
		}
		if m.onApply != nil {
			m.onApply(e)
		}
	}
	return nil
}

func (m *recordingMachine) Applied() (uint64, uint64) { return m.index, m.term }

func (m *recordingMachine) Lead(term uint64) {
	if m.term != term {
		m.violations = append(m.violations, fmt.Sprintf("leads in term %d having applied term %d", term, m.term))
	}
	m.leaderTerm = term
}

func (m *recordingMachine) StepDown(leader NodeID) {
	m.leaderTerm, m.leader = 0, leader
	m.unknown = append(m.unknown, m.proposed...)
	m.proposed = nil
}

func (m *recordingMachine) Propose(now time.Duration, maxBytes int) ([][]byte, time.Duration) {
	if m.leaderTerm == 0 {
		m.violations = append(m.violations, "asked for proposals while not leading")
	}
	q := m.queue
	m.queue = nil
	if m.paced {
		i := slices.IndexFunc(q, func(p []byte) bool { return !m.disksFull || len(p) < 100 })
		if i < 0 {
			m.queue = q
			return nil, m.proposeAgain
		}
		q, m.queue = q[i:i+1], slices.Delete(slices.Clone(q), i, i+1)
	}
	for _, p := range q {
		m.proposed = append(m.proposed, string(p))
	}
	return q, m.proposeAgain
}

func (m *recordingMachine) SetDisksFull(full bool) { m.disksFull = full }

func (m *recordingMachine) Eager(node NodeID) bool { return node != m.lazyFollower }

func (m *recordingMachine) ProposalDropped(p []byte) {
	m.dropped = append(m.dropped, string(p))
	for i, v := range m.proposed {
		if v == string(p) {
			m.proposed = append(m.proposed[:i:i], m.proposed[i+1:]...)
			return
		}
	}
}

func (m *recordingMachine) Receive(from NodeID, payload []byte) {
	m.received = append(m.received, fmt.Sprintf("%v:%s", from, payload))
}

func (m *recordingMachine) Snapshot() SnapshotSource {
	var b []byte
	for _, v := range m.values {
		b = append(binary.AppendUvarint(b, uint64(len(v))), v...)
	}
	return &recordingSource{rest: b}
}

func (m *recordingMachine) Restore(r io.Reader, index, term uint64) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	var values []string
	for in := bytes.NewReader(b); in.Len() > 0; {
		n, err := binary.ReadUvarint(in)
		if err != nil {
			return err
		}
		v := make([]byte, n)
		if _, err := io.ReadFull(in, v); err != nil {
			return err
		}
		values = append(values, string(v))
	}
	m.values, m.index, m.term = values, index, term
	m.restores++
	return nil
}

type recordingSource struct {
	rest   []byte
	closed bool
}

func (s *recordingSource) Next(buf []byte) ([]byte, bool) {
	n := copy(buf[:min(len(buf), 100)], s.rest)
	s.rest = s.rest[n:]
	return buf[:n], len(s.rest) == 0
}

func (s *recordingSource) Close() { s.closed = true }
