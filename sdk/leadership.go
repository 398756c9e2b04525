package sdk

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

// Leadership is the lead of an election, from its grant to its end. It is safe
// for concurrent use.
//
// A leader that is pre-empted, or ended by an operator, is notified with a delay, like
// the holder of a lock that is broken. Until then the resource must refuse its writes by
// their token.
type Leadership struct{ *grant }

// Campaign stands as a candidate in an election with a value, of at most 64
// KiB, and waits until it leads. A nil error means that it leads. When the
// context ends first, the candidacy is withdrawn in the background until the
// cell has acknowledged that, so no candidate stays behind.
//
// Candidates lead in the order in which they stood, unless they state a
// priority; see [WithPriority]. [WithWait] bounds the wait; with a wait of 0,
// ErrHeld says that there is a leader, with an [*Error] that names it.
// ErrAgingMismatch: the election is in use with another aging interval.
func (s *Session) Campaign(ctx context.Context, name string, value []byte, opts ...CampaignOption) (*Leadership, error) {
	o := campaignOptions{value: value}
	for _, opt := range opts {
		opt.campaign(&o)
	}
	req, err := o.request(name)
	if err != nil {
		return nil, err
	}
	req.Labels = s.labelled(req.Labels)
	cl := &claim{s: s, op: "campaign", names: []string{name}, req: &api.Request{Op: &api.Request_Campaign{Campaign: req}}}
	g, err := cl.await(ctx, func(seq, acked uint64) {
		req.Cell, req.Session, req.Sequence, req.Acked = s.all.cfg.Cell, uint64(s.id), seq, acked
	})
	if err != nil {
		return nil, err
	}
	g.background = o.background
	return &Leadership{g}, nil
}

// Term is the number of leaders that the election has had, this one included.
func (l *Leadership) Term() uint64 { return l.term }

// Delay is for how long the cell lets no other candidate lead when this leadership ends
// otherwise than by Resign or Transfer; see [WithElectionDelay]. 0: the next
// candidate leads at once, while this one may not know yet.
func (l *Leadership) Delay() time.Duration { return l.delay }

// Proclaim replaces the value of the leader, exactly once: when its answer is
// lost it is repeated by its number. It returns when observers can see it. When
// ctx ends first it is not withdrawn, and its outcome is unknown to the caller.
// After the end of the leadership it returns the error of Err, or ErrNotHolder, and
// nothing happened.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	if err := checkValue("proclaim", l.Name(), value); err != nil {
		return err
	}
	s, value := l.session, slices.Clone(value)
	_, err := s.command(ctx, "proclaim", l.Name(), l.check, func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: l.Name(), Token: uint64(l.token), Value: value,
		}}}
	}, nil)
	return err
}

// Resign ends the leadership; the next candidate leads. It counts as ended for
// its user at once, and Resign returns when the cell has acknowledged that. When
// ctx ends first, the request goes on in the background until it is
// acknowledged or the session is over; calling Resign again waits on for the
// same request. A leadership that was lost before is reported with the reason
// for which it was lost.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.giveBack(ctx, "resign", ErrResigned)
}

// Transfer hands the leadership over to a candidate that waits, named by its
// session, wherever it stands in the queue; observers see one change.
// ErrNotFound: that session is no candidate that waits, and this one leads on.
//
// The new leader begins before the old one has the answer: a leader stops its
// work, or lets the resource check the token, before it calls Transfer. When
// ctx ends first the request goes on in the background, and Done is closed when
// it turns out to have been successful.
func (l *Leadership) Transfer(ctx context.Context, to SessionID) error {
	if to == 0 {
		return invalid("transfer", l.Name(), "the candidate is missing: 0 is no session")
	}
	s := l.session
	check := func() error {
		if err := l.check(); err != nil {
			return err
		}
		l.leaving++
		return nil
	}
	_, err := s.command(ctx, "transfer", l.Name(), check, func(seq, acked uint64) *api.Request {
		return &api.Request{Op: &api.Request_Transfer{Transfer: &api.TransferRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: l.Name(), Token: uint64(l.token), To: uint64(to),
		}}}
	}, func(_ *api.Response, err error) {
		l.leaving--
		if err == nil {
			l.end(ErrTransferred)
		}
	})
	return err
}

// Bounds of a candidacy.
const (
	// MaxValue is the most bytes of a value that a leader proclaims.
	MaxValue = 64 << 10
	// MinPriority and MaxPriority bound the priority of a candidate.
	MinPriority, MaxPriority = -1000, 1000
	// MaxTenure bounds a minimum tenure.
	MaxTenure = 30 * 24 * time.Hour
	// MinAging and MaxAging bound the interval in which a waiting candidate gains one priority.
	MinAging, MaxAging = time.Second, 365 * 24 * time.Hour
)

// CampaignOption changes how a candidate stands.
type CampaignOption interface{ campaign(*campaignOptions) }

// campaignOption is one of elections alone.
type campaignOption func(*campaignOptions)

func (f campaignOption) campaign(o *campaignOptions) { f(o) }

type campaignOptions struct {
	value    []byte
	priority int
	preempt  bool
	tenure   time.Duration
	aging    time.Duration
	delay    time.Duration
	waits
	hold
	labels     map[string]string
	background bool
}

// WithPriority has the candidate lead before those of lower priority: -1000 to
// 1000, 0 unless stated. A candidate that waits gains one for each aging
// interval that it has waited, so that newcomers do not keep it back for ever.
func WithPriority(priority int) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.priority = priority })
}

// WithPreemption ends the tenure of a leader whose stated priority is lower,
// once that has led for its minimum tenure. Waiting raises neither. A leader with a
// lock delay, see [WithElectionDelay], keeps the candidate waiting for that long, and is
// not pre-empted by one that has a wait of 0.
func WithPreemption() CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.preempt = true })
}

// WithTenure protects the leader from pre-emption until it has led for so long: at
// most 30 days.
func WithTenure(least time.Duration) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.tenure = least })
}

// WithAging sets the interval in which a candidate that waits gains one
// priority: 1 s to 365 days, the same for all candidates of an election, a
// minute unless stated. ErrAgingMismatch: the election is in use with another.
func WithAging(interval time.Duration) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.aging = interval })
}

// WithElectionDelay lets no other candidate lead for d, at most 1 h, when the leadership
// ends otherwise than by its own Resign or Transfer, so that its work has time to stop. The
// option has no effect until all nodes of the cell support it; [Leadership.Delay] returns
// the delay in force.
func WithElectionDelay(d time.Duration) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.delay = d })
}

// WithCandidateLabels shows labels with the candidate and leader, beside those of its
// session; bounds as for WithLabels.
func WithCandidateLabels(labels map[string]string) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.labels = labels })
}

// WithValue gives the value of a candidate of [Client.Lead], which has no parameter for
// it.
func WithValue(value []byte) CampaignOption {
	return campaignOption(func(o *campaignOptions) { o.value = value })
}

// request checks the options and returns the candidacy without its numbers.
func (o *campaignOptions) request(name string) (*api.CampaignRequest, error) {
	const op = "campaign"
	if err := checkElection(op, name); err != nil {
		return nil, err
	}
	if err := checkValue(op, name, o.value); err != nil {
		return nil, err
	}
	switch {
	case o.priority < MinPriority || o.priority > MaxPriority:
		return nil, invalid(op, name, "priority %d: %d to %d are allowed", o.priority, MinPriority, MaxPriority)
	case o.tenure < 0 || o.tenure > MaxTenure:
		return nil, invalid(op, name, "minimum tenure %v: 0 to %v are allowed", o.tenure, MaxTenure)
	case o.aging != 0 && (o.aging < MinAging || o.aging > MaxAging):
		return nil, invalid(op, name, "aging interval %v: %v to %v are allowed", o.aging, MinAging, MaxAging)
	case o.wait < 0:
		return nil, invalid(op, name, "wait %v: it may not be negative", o.wait)
	case o.delay < 0 || o.delay > time.Hour:
		return nil, invalid(op, name, "lock delay %v: 0 to 1h are allowed", o.delay)
	}
	if err := o.hold.check(op, name); err != nil {
		return nil, err
	}
	if err := checkLabels(op, o.labels); err != nil {
		return nil, err
	}
	return &api.CampaignRequest{
		Name: name, Value: slices.Clone(o.value), Priority: int32(o.priority), Preempt: o.preempt, TenureMs: ceilMillis(o.tenure),
		AgingMs: ceilMillis(o.aging), Try: o.try(), WaitMs: ceilMillis(o.wait), Labels: o.labels, LockDelayMs: ceilMillis(o.delay),
		AtLeastMs: ceilMillis(o.atLeast), AtMostMs: ceilMillis(o.atMost),
	}, nil
}

func checkValue(op, name string, value []byte) error {
	if len(value) > MaxValue {
		return invalid(op, name, "a value of %d bytes: at most %d are allowed", len(value), MaxValue)
	}
	return nil
}

// undelayed sends a candidacy again without its lock delay if a node refused it because
// the cell does not support that yet, and reports whether it did. The number stays the
// same: if another node accepted the first request, its answer counts.
func (cl *claim) undelayed(err error) bool {
	if cl.decided || cl.req.GetCampaign().GetLockDelayMs() == 0 || !errors.Is(err, ErrNotEnabled) {
		return false
	}
	req := proto.Clone(cl.req).(*api.Request)
	req.GetCampaign().LockDelayMs = 0
	cl.req = req
	cl.repeat()
	return true
}
