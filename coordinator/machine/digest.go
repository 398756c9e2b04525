package machine

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
)

// A sequence number identifies one request. A client that reuses the number for a different request must not get the first
// request's reply. From level 4 on, the reply cache therefore stores a digest of the request with each reply. A waiting or
// granted claim needs no digest, because the claim itself is compared.

// sequencedOp is an Op that embeds a Request, and so has a session and sequence number.
type sequencedOp interface {
	Op
	requestID() *Request
}

func (q *Request) requestID() *Request { return q }

// requestDigest returns a checksum of a command's content, without its Request, or 0 below level 4. For a claim it covers only
// the locks or the election: a client's retry may have a shorter wait, and may omit a lock delay that a node rejected.
func (m *Machine) requestDigest(op sequencedOp) uint32 {
	if !m.useDigests {
		return 0
	}
	switch o := op.(type) {
	case *Acquire:
		return m.claimDigest(kindAcquire, o.Items)
	case *Campaign:
		return m.claimDigest(kindCampaign, []locks.Item{{Name: o.Name}})
	case *Txn:
		if o.Digest != 0 {
			return o.Digest
		}
	}
	m.rowBuf = appendWithoutRequestID(m.rowBuf[:0], op)
	return nonzeroChecksum(m.rowBuf)
}

// matchesDigest reports whether a cached reply with the given digest can be the reply to op. The cached outcome of a claim for
// any of several locks has the digest of the lock that was granted.
func (m *Machine) matchesDigest(op sequencedOp, digest uint32) bool {
	if o, ok := op.(*Acquire); ok && o.Any {
		for i := range o.Items {
			if m.claimDigest(kindAcquire, o.Items[i:i+1]) == digest {
				return true
			}
		}
	}
	return m.requestDigest(op) == digest
}

// claimDigest returns the digest of an Acquire or Campaign for the given items. It also works for a claim that has ended.
func (s *commandState) claimDigest(kind byte, items []locks.Item) uint32 {
	if !s.useDigests {
		return 0
	}
	s.rowBuf = append(s.rowBuf[:0], kind)
	for _, it := range items {
		s.rowBuf = it.Append(s.rowBuf)
	}
	return nonzeroChecksum(s.rowBuf)
}

// sequenceNamesClaim reports whether the sequence number of op already identifies a claim or candidacy. It returns false for
// Acquire and Campaign, which check that themselves.
func (m *Machine) sequenceNamesClaim(op sequencedOp) bool {
	switch op.(type) {
	case *Acquire, *Campaign:
		return false
	}
	q := op.requestID()
	id := locks.ClaimID{Session: q.Session, Sequence: q.Sequence}
	return m.locks.Find(id) != nil || m.elections.Find(id) != nil
}

// appendWithoutRequestID encodes a command with zeros in place of its leading Request.
func appendWithoutRequestID(b []byte, op sequencedOp) []byte {
	var memory [3 * binary.MaxVarintLen64]byte
	start, n := len(b)+1, len(op.requestID().append(memory[:0]))
	b = op.serialize(record.Encoder(append(b, op.kind()))).Encoded()
	more := encodeFieldBlock(op)
	return append(slices.Replace(b, start, start+n, 0, 0, 0), more...)
}

var digestTable = crc32.MakeTable(crc32.Castagnoli)

func nonzeroChecksum(data []byte) uint32 { return max(1, crc32.Checksum(data, digestTable)) }

// replyTrailer is the metadata that follows a cached reply from level 4 on.
type replyTrailer struct {
	digest     uint32 // digest of the request, or 0 if unknown
	soleHolder bool   // see [locks.Claim.Sole]
}

func appendReplyTrailer(reply []byte, digest uint32, sole bool) []byte {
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

func readReplyTrailer(r *record.Reader) (n replyTrailer) {
	r.Block(func(f record.Field, value *record.Reader) bool {
		switch f {
		case record.Digest:
			n.digest = readDigest(value)
		case record.Sole:
			n.soleHolder = true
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

// sequenceReusedReply rejects a request whose sequence number was already used for a different request.
func sequenceReusedReply(q Request) Reply {
	return errorReply(InvalidArgument,
		fmt.Errorf("session %d: sequence %d belongs to another request: send this one with the next sequence", q.Session, q.Sequence))
}
