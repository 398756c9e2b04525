package sessions

import (
	"slices"
	"sort"

	"github.com/conch-lock/conch/internal/record"
)

// replyCache holds the replies to a session's requests, so that a retry gets the same reply. A nil cache is empty.
//
// The client has received the replies to all sequence numbers up to acked. The replies to later, completed requests are in
// unacked, sorted. They are never evicted, because a delayed duplicate of the request would then take effect again. A late
// outcome, such as the timeout of a queued claim, follows an earlier reply to the same request. It is also stored in late,
// because a client that acknowledges the reply may have missed the outcome. late evicts its oldest entries, since a client that
// missed the event asks within seconds.
type replyCache struct {
	acked   Sequence
	unacked []reply
	bytes   int // total size of the replies in unacked
	late    []reply
}

type reply struct {
	sequence Sequence
	data     []byte
}

// maxLateReplies is how many late outcomes, such as timeouts of queued claims, a session caches.
const maxLateReplies = 64

// watermark returns the sequence number up to which the client has acknowledged all replies.
func (p *replyCache) watermark() Sequence {
	if p == nil {
		return 0
	}
	return p.acked
}

// atCapacity reports whether the cache has reached MaxReplies or MaxReplyBytes.
func (p *replyCache) atCapacity() bool {
	return p != nil && (len(p.unacked) >= MaxReplies || p.bytes >= MaxReplyBytes)
}

func (p *replyCache) find(q Sequence) ([]byte, bool) {
	if p == nil {
		return nil, false
	}
	i := sort.Search(len(p.unacked), func(i int) bool { return p.unacked[i].sequence >= q })
	if i < len(p.unacked) && p.unacked[i].sequence == q {
		return p.unacked[i].data, true
	}
	for _, late := range slices.Backward(p.late) {
		if late.sequence == q {
			return late.data, true
		}
	}
	return nil, false
}

func (p *replyCache) store(q Sequence, data []byte) {
	i := sort.Search(len(p.unacked), func(i int) bool { return p.unacked[i].sequence >= q })
	if i < len(p.unacked) && p.unacked[i].sequence == q {
		p.bytes += len(data) - len(p.unacked[i].data)
		p.unacked[i].data = data
		return
	}
	p.unacked = append(p.unacked, reply{})
	copy(p.unacked[i+1:], p.unacked[i:])
	p.unacked[i] = reply{q, data}
	p.bytes += len(data)
}

func (p *replyCache) storeLate(q Sequence, data []byte) {
	if len(p.late) == maxLateReplies {
		copy(p.late, p.late[1:])
		p.late = p.late[:maxLateReplies-1]
	}
	p.late = append(p.late, reply{q, data})
}

// ack drops the cached replies up to and including sequence q, which must be above acked.
func (p *replyCache) ack(q Sequence) {
	p.acked = q
	n := 0
	for n < len(p.unacked) && p.unacked[n].sequence <= q {
		p.bytes -= len(p.unacked[n].data)
		n++
	}
	if n > 0 {
		left := copy(p.unacked, p.unacked[n:])
		clear(p.unacked[left:])
		p.unacked = p.unacked[:left]
	}
}

func (p *replyCache) append(b []byte) []byte {
	if p == nil {
		p = new(replyCache) // stays on the stack
	}
	b = record.AppendUint(b, p.acked)
	for _, list := range [2][]reply{p.unacked, p.late} {
		b = record.AppendUint(b, uint64(len(list)))
		for _, x := range list {
			b = record.AppendUint(b, x.sequence)
			b = record.AppendString(b, x.data)
		}
	}
	return b
}

func readReplyCache(r *record.Reader) *replyCache {
	p := replyCache{acked: Sequence(r.Uint())}
	for _, list := range [2]*[]reply{&p.unacked, &p.late} {
		for range r.Count() {
			q, data := Sequence(r.Uint()), append([]byte(nil), r.Bytes()...)
			if r.Err() != nil {
				return nil
			}
			*list = append(*list, reply{q, data})
		}
	}
	if p.acked == 0 && len(p.unacked) == 0 && len(p.late) == 0 {
		return nil
	}
	for _, x := range p.unacked {
		p.bytes += len(x.data)
	}
	return &p
}
