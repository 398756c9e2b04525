package elections

import (
	"fmt"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Limits on a candidate's value and terms.
const (
	MaxValue    = 64 << 10 // maximum size of a candidate's value in bytes
	MinPriority = -1000
	MaxPriority = 1000

	// MaxTenure is the largest allowed Terms.Tenure.
	MaxTenure = 30 * 24 * 3600 * sessions.Second

	// The minimum, default and maximum aging interval. A waiting candidate gains one priority point per interval.
	MinAging     = sessions.Second
	DefaultAging = 60 * sessions.Second
	MaxAging     = 365 * 24 * 3600 * sessions.Second
)

// Terms holds a candidate's priority and pre-emption options. The zero value selects the defaults.
type Terms struct {
	Priority int               // MinPriority to MaxPriority
	Preempt  bool              // pre-empt a leader of lower priority
	Tenure   sessions.Duration // minimum time as leader before it can be pre-empted; 0 to MaxTenure
	Aging    sessions.Duration // wait that earns one priority point; 0 selects the election's current interval, or DefaultAging
}

// Check returns an error if the terms are not allowed.
func (t Terms) Check() error {
	switch {
	case t.Priority < MinPriority || t.Priority > MaxPriority:
		return fmt.Errorf("priority %d: %d to %d are allowed", t.Priority, MinPriority, MaxPriority)
	case t.Tenure < 0 || t.Tenure > MaxTenure:
		return fmt.Errorf("a minimum tenure of %d ms: 0 to %d are allowed", t.Tenure/sessions.Millisecond, MaxTenure/sessions.Millisecond)
	case t.Aging != 0 && (t.Aging < MinAging || t.Aging > MaxAging):
		return fmt.Errorf("an aging interval of %d ms: %d to %d are allowed, 0 for what is in use",
			t.Aging/sessions.Millisecond, MinAging/sessions.Millisecond, MaxAging/sessions.Millisecond)
	}
	return nil
}

// CheckValue returns an error if a value is too large.
func CheckValue(value []byte) error {
	if len(value) > MaxValue {
		return fmt.Errorf("a value of %d bytes: at most %d are allowed", len(value), MaxValue)
	}
	return nil
}

func (t Terms) append(b []byte) []byte {
	b = record.AppendInt(b, int64(t.Priority))
	b = record.AppendBool(b, t.Preempt)
	b = record.AppendInt(b, t.Tenure)
	return record.AppendInt(b, t.Aging)
}

// readTerms decodes the terms of a candidate. A stored aging interval is never 0.
func readTerms(r *record.Reader) Terms {
	priority := r.Int()
	t := Terms{
		Priority: int(priority), Preempt: r.Bool(),
		Tenure: sessions.Duration(r.Int()), Aging: sessions.Duration(r.Int()),
	}
	if priority < MinPriority || priority > MaxPriority {
		r.Fail("priority %d: %d to %d are allowed", priority, MinPriority, MaxPriority)
	} else if err := t.Check(); err != nil {
		r.Fail("%v", err)
	} else if t.Aging == 0 && r.Err() == nil {
		r.Fail("the aging interval is missing")
	}
	return t
}

// Candidate is a participant in an election, either waiting or leading.
type Candidate struct {
	*locks.Claim
	Election locks.Name
	Terms
	CampaignedAt sessions.Time // cluster time at which the candidate joined the election
	ElectedAt    sessions.Time // cluster time at which the candidate became leader; 0 while it waits

	challengerIndex int32 // index in the election's heap of challengers; -1 if not in the heap
}

// Effective returns the candidate's priority at now, including one point for each whole aging interval that it has waited.
func (c *Candidate) Effective(now sessions.Time) int {
	return c.Priority + int((now-c.CampaignedAt)/c.Aging)
}

// rankOf returns a candidate's queue rank, computed from its priority and the time at which it joined. The lowest rank goes
// first. All candidates age at the same rate, so their relative order never changes.
func rankOf(stood sessions.Time, t Terms) int64 {
	return int64(stood) - int64(t.Priority)*int64(t.Aging)
}

// canPreempt reports whether c asked for pre-emption and has a higher priority than the leader.
func (c *Candidate) canPreempt(leader *Candidate) bool {
	return c != nil && c.Preempt && c.Priority > leader.Priority
}

// outranks reports whether challenger c goes before d: by priority, then by rank, then by order of acceptance.
func (c *Candidate) outranks(d *Candidate) bool {
	if c.Priority != d.Priority {
		return c.Priority > d.Priority
	}
	if c.Rank != d.Rank {
		return c.Rank < d.Rank
	}
	return c.Order < d.Order
}

const rowVersion = 1

// appendRow encodes the stored row of a waiting candidate, which embeds the already encoded row of its claim.
func (c *Candidate) appendRow(b, claim []byte) []byte {
	b = append(b, rowVersion)
	b = record.AppendString(b, claim)
	b = c.Terms.append(b)
	return record.AppendInt(b, c.CampaignedAt)
}

// readRow decodes a row written by appendRow. It returns the embedded claim still encoded.
func readRow(row []byte) (c *Candidate, claim []byte, err error) {
	r := record.NewReader(row)
	if v := r.Byte(); v != rowVersion {
		r.Fail("version %d of a candidate: %d is known", v, rowVersion)
	}
	claim = r.Bytes()
	c = &Candidate{Terms: readTerms(r), CampaignedAt: readTime(r), challengerIndex: -1}
	return c, claim, r.Done()
}

// maxTime limits cluster time to about 36,000 years, so that adding a duration cannot overflow 64 bits.
const maxTime = 1 << 60

func readTime(r *record.Reader) sessions.Time {
	t := r.Int()
	if t < 0 || t > maxTime {
		r.Fail("cluster time %d: 0 to %d are known", t, int64(maxTime))
	}
	return sessions.Time(t)
}
