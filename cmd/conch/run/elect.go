package run

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Candidacy says in which election Elect stands, and how. The fields have the meaning of the flags of conch elect.
type Candidacy struct {
	Name, Value   string
	Once          bool // do not stand again after a loss
	Priority      int
	Preempt       bool
	Tenure, Aging time.Duration
}

// Elect stands as a candidate, runs the command while it leads, and stands again after a loss.
func Elect(ctx context.Context, a *Program, r Request, c Candidacy) error {
	return r.inLine(a, func(p *place) error { return (&candidacy{p, &c}).run(ctx) })
}

// candidacy is a run of conch elect.
type candidacy struct {
	*place
	election *Candidacy
}

// run stands, leads, and stands again.
func (c *candidacy) run(ctx context.Context) error {
	if c.r.path == "" {
		c.a.SayHeld("this process is a candidate in "+c.election.Name, c.election.Name)
	}
	for pause := (pauses{}); ; {
		began := time.Now()
		err := c.stand(ctx)
		if c.r.path == "" && isInterrupt(err) {
			return nil // the ordinary end of a candidate that runs nothing
		}
		if _, s := c.now(); c.election.Once || !again(err, s != nil) {
			return err
		}
		c.a.say("%s; campaigning again", c.a.Messages.Explain(err))
		if err := c.pause(pause.next(time.Since(began))); err != nil {
			if c.r.path == "" {
				return nil
			}
			return err
		}
	}
}

// again says whether to stand again after err: when the leadership or the
// candidacy was lost, and, once it stood, while the cluster cannot be reached. It
// does not when a SIGTERM came before the command had ended, which was meant for
// both.
func again(err error, stoodBefore bool) bool {
	var lost *lossError
	if errors.As(err, &lost) {
		return !lost.final
	}
	if err == nil || isInterrupt(err) || !stoodBefore {
		return false
	}
	for _, passing := range []error{
		sdk.ErrSessionExpired, sdk.ErrSessionEnded, sdk.ErrBroken, sdk.ErrNoLeader, sdk.ErrUnavailable,
		sdk.ErrUnreachable, sdk.ErrOverloaded, context.DeadlineExceeded,
	} {
		if errors.Is(err, passing) {
			return true
		}
	}
	return false
}

// stand waits to lead, and leads until that is over.
func (c *candidacy) stand(ctx context.Context) error {
	r := c.election
	l, err := waitFor(ctx, c.place,
		func(ctx context.Context, s *sdk.Session, wait time.Duration) (*sdk.Leadership, error) {
			if err := c.report(report.Standing{Standing: "candidate", Session: s.ID()}); err != nil {
				return nil, err
			}
			return s.Campaign(ctx, r.Name, []byte(r.Value), c.options(wait)...)
		}, c.obstacle, c.resign)
	if err != nil {
		return c.refused(ctx, err, c.leader)
	}
	defer c.resign(l)
	under := shift{place: c.place, h: l, delay: l.Delay()}
	if c.r.path != "" {
		return under.run("CONCH_ELECTION=" + r.Name)
	}
	_, s := c.now()
	at := report.Standing{Standing: "leader", Session: s.ID(), Token: l.Token(), Term: l.Term()}
	if err := c.report(at); err != nil {
		return err
	}
	if err := under.hold(); err != nil {
		at.Standing, at.Reason = "lost", c.a.Messages.Explain(l.Err())
		return errors.Join(c.report(at), err)
	}
	c.resign(l)
	at.Standing = "resigned"
	if err := c.report(at); err != nil {
		return err
	}
	return &interrupted{syscall.SIGINT, c.r.What}
}

// report prints how it stands, if nothing is run.
func (c *candidacy) report(s report.Standing) error {
	if c.r.path != "" {
		return nil
	}
	s.Name, s.Value = c.election.Name, sdk.Value(c.election.Value)
	return c.a.Results.Standing(s)
}

// leader adds to a refusal who leads, when it does not say. nil: that is not known.
func (c *candidacy) leader(ctx context.Context, at *sdk.Client, refusal sdk.Error) *sdk.Error {
	if refusal.Holder != 0 {
		return nil
	}
	info, err := at.ShowElection(ctx, c.election.Name)
	if err == nil && info.DelayedUntil != nil {
		return c.delayed(refusal, info.DelayedUntil)
	}
	if err != nil || info.Leader == nil {
		return nil
	}
	l := info.Leader
	refusal.Holder, refusal.Token, refusal.Since, refusal.HolderLabels = l.Session, l.Token, l.Since, l.Labels
	return &refusal
}

// resign gives the leadership back.
func (c *candidacy) resign(l *sdk.Leadership) { c.giveBack(l, l.Resign) }

// obstacle finds who leads.
func (c *candidacy) obstacle(ctx context.Context, at *sdk.Client, s *sdk.Session) (o obstacle, err error) {
	name, words := report.Text(c.election.Name), c.a.Messages
	info, err := at.ShowElection(ctx, c.election.Name)
	if errors.Is(err, sdk.ErrNotFound) {
		return o, nil
	}
	if err != nil {
		return o, err
	}
	o.why = name + " has no leader yet"
	if info.DelayedUntil != nil {
		o.why = name + " is in its lock delay; the next leader is elected " + words.Until(info.DelayedUntil)
	}
	if l := info.Leader; l != nil {
		o.why = words.LedBy(c.election.Name, *l)
		if slices.Contains(c.a.outerSessions(), l.Session.String()) {
			o.outer = "leadership"
		}
	}
	for _, other := range info.Candidates {
		if other.Session == s.ID() {
			o.place = other.Position
		}
	}
	if o.place == 0 && info.CandidateCount <= len(info.Candidates) {
		o = obstacle{}
	}
	return o, nil
}

// options are those of a candidacy that waits for this time at most.
func (c *candidacy) options(wait time.Duration) []sdk.CampaignOption {
	r, election := c.r, c.election
	opts := []sdk.CampaignOption{sdk.WithCandidateLabels(r.Labels), sdk.WithPriority(election.Priority), sdk.WithTenure(election.Tenure), sdk.WithAging(election.Aging), sdk.WithElectionDelay(r.delay()), sdk.AtLeast(r.AtLeast), sdk.AtMost(r.AtMost)}
	if election.Preempt {
		opts = append(opts, sdk.WithPreemption())
	}
	switch {
	case r.Try:
		opts = append(opts, sdk.WithWait(0))
	case r.Bounded:
		opts = append(opts, sdk.WithWait(wait))
	}
	return opts
}
