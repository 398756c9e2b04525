package machine

import (
	"fmt"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// A lock delay gives a holder that was lost time to stop. From level 4 on, the holder can say that it has: with a release or
// resignation that has Ended. The session must still be open, which it is after a break, a hand-over, a pre-emption, and the
// end of the time that a claim may hold its locks.

// Ended is a flag of a release or resignation: what ran under the grant has ended. Also if the grant was lost before.
type Ended bool

func (o *Release) appendFields(block []byte) []byte {
	if !o.Ended {
		return block
	}
	return record.AppendField(block, record.Ended, "")
}

func (o *Release) readField(f record.Field, _ *record.Reader) bool {
	o.Ended = o.Ended || f == record.Ended
	return f == record.Ended
}

func (o *Resign) fields(c record.Codec) record.Codec {
	record.Flag(&c, record.Ended, &o.Ended)
	return c
}

// lost reports whether a session lost the grant with a token, and can end the delay that this left.
func (m *Machine) lost(id sessions.ID, t locks.Token) (ends bool) {
	m.sessions.Late(id, func(q sessions.Sequence, data []byte) {
		p, n, err := readReply(data)
		if err != nil {
			panic(fmt.Sprintf("machine: outcome %d of session %d: %v", q, id, err))
		}
		ends = ends || n.sole && p.Token == t
	})
	return ends
}
