package machine

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
)

// A sequence names one request. So that a client that uses it for another one is not given the answer to the first, the
// reply cache has a digest of what each reply had answered, from level 4 on. A claim that waits or is granted needs none:
// it is compared itself.

// numbered is a command with a Request.
type numbered interface {
	Op
	numbers() *Request
}

func (q *Request) numbers() *Request { return q }

// digest returns a number for what a command asks for, without its Request; 0 below level 4. Of a claim it has
// only what the claim is for: clients that repeat it may have less time to wait by then, and leave out the lock delay
// that a node refuses.
func (m *Machine) digest(op numbered) uint32 {
	if !m.digests {
		return 0
	}
	switch o := op.(type) {
	case *Acquire:
		return m.digestOf(kindAcquire, o.Items)
	case *Campaign:
		return m.digestOf(kindCampaign, []locks.Item{{Name: o.Name}})
	case *Txn:
		if o.Digest != 0 {
			return o.Digest
		}
	}
	m.row = appendUnnumbered(m.row[:0], op)
	return sum(m.row)
}

// hasDigest reports whether a remembered reply with a digest can be the answer to a command. The outcome of a claim for any
// of several locks has the digest of the one that it was granted.
func (m *Machine) hasDigest(op numbered, digest uint32) bool {
	if o, ok := op.(*Acquire); ok && o.Any {
		for i := range o.Items {
			if m.digestOf(kindAcquire, o.Items[i:i+1]) == digest {
				return true
			}
		}
	}
	return m.digest(op) == digest
}

// digestOf is the digest of a claim of a kind, also of one that is over.
func (s *shared) digestOf(kind byte, items []locks.Item) uint32 {
	if !s.digests {
		return 0
	}
	s.row = append(s.row[:0], kind)
	for _, it := range items {
		s.row = it.Append(s.row)
	}
	return sum(s.row)
}

// claimedBy reports whether the sequence of a command names a claim or candidacy. Those that make one have looked before.
func (m *Machine) claimedBy(op numbered) bool {
	switch op.(type) {
	case *Acquire, *Campaign:
		return false
	}
	q := op.numbers()
	id := locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
	return m.locks.Find(id) != nil || m.elections.Find(id) != nil
}

// appendUnnumbered encodes a command with zeros in place of its Request, with which it begins.
func appendUnnumbered(b []byte, op numbered) []byte {
	var memory [3 * binary.MaxVarintLen64]byte
	start, n := len(b)+1, len(op.numbers().append(memory[:0]))
	b = op.code(record.Encoder(append(b, op.kind()))).Encoded()
	more := fields(op)
	return append(slices.Replace(b, start, start+n, 0, 0, 0), more...)
}

var digestTable = crc32.MakeTable(crc32.Castagnoli)

func sum(data []byte) uint32 { return max(1, crc32.Checksum(data, digestTable)) }

// notes stand behind a remembered reply, from level 4 on.
type notes struct {
	digest uint32 // of the request; 0: it is not known
	sole   bool   // see [locks.Claim.Sole]
}

func appendNotes(reply []byte, digest uint32, sole bool) []byte {
	var memory [16]byte
	block := memory[:0]
	if digest != 0 {
		block = appendDigest(block, digest)
	}
	if sole {
		block = record.AppendField(block, record.Sole, "")
	}
	return record.AppendBlock(reply, block)
}

func readNotes(r *record.Reader) (n notes) {
	r.Block(func(f record.Field, value *record.Reader) bool {
		switch f {
		case record.Digest:
			n.digest = readDigest(value)
		case record.Sole:
			n.sole = true
		default:
			return false
		}
		return true
	})
	return n
}

func appendDigest(block []byte, digest uint32) []byte {
	var value [4]byte
	return record.AppendField(block, record.Digest, binary.BigEndian.AppendUint32(value[:0], digest))
}

func readDigest(value *record.Reader) (digest uint32) {
	for range 4 {
		digest = digest<<8 | uint32(value.Byte())
	}
	if digest == 0 {
		value.Fail("a digest of 0: it is left out")
	}
	return digest
}

// usedTwice refuses a request whose sequence belongs to another one.
func usedTwice(q Request) Reply {
	return refuse(InvalidArgument, fmt.Errorf("session %d: sequence %d belongs to another request: send this one with the next sequence", q.Session, q.Sequence))
}
