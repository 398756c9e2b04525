package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// checkers holds the checkers of applied entries. The named fields are the checkers that simulated clients also consult.
type checkers struct {
	all []propertyChecker // in the order in which they run

	lifetimes    *lifetimeCheck
	tokens       *invariants.TokenChecker
	holders      *invariants.HolderChecker
	losses       *invariants.LossChecker
	resizes      *invariants.ResizeChecker
	elections    *invariants.ElectionChecker
	keys         *invariants.KeyChecker
	auth         *invariants.AuthChecker
	featureLevel *invariants.LevelChecker
}

// propertyChecker is a checker with the property that its errors violate.
type propertyChecker struct {
	property Property
	checker  invariants.Checker
}

// newCheckers lists the checkers. Each checker's comment says which checkers it must follow.
func newCheckers(w *world, initialLevel machine.Level) checkers {
	c := checkers{
		lifetimes:    &lifetimeCheck{sessions: map[sessions.ID]*sessionLifetime{}},
		tokens:       invariants.NewTokenChecker(),
		holders:      invariants.NewHolderChecker(),
		losses:       invariants.NewLossChecker(),
		resizes:      &invariants.ResizeChecker{},
		keys:         invariants.NewKeyChecker(keyNames[:]),
		featureLevel: invariants.NewLevelChecker(initialLevel),
	}
	earliest := w.settings.epoch - 24*time.Hour.Milliseconds() // The first leader's clock may be wrong.
	c.tokens.StartAbove(locks.Token(machine.Watermark(earliest)))
	presence := invariants.NewPresenceChecker()
	fifo := invariants.NewFIFOChecker(c.holders, presence)
	waits := invariants.NewWaitChecker(c.holders)
	predecessors := invariants.NewPredecessorChecker(c.tokens)
	c.elections = invariants.NewElectionChecker(predecessors)
	c.auth = invariants.NewAuthChecker(c.lifetimes.identityOf)
	usage := invariants.UsageSources{Auth: c.auth, FIFO: fifo, Keys: c.keys, Losses: c.losses, Waits: waits}
	c.all = []propertyChecker{
		{OnceOnly, invariants.NewSequenceChecker()},
		{Levels, c.featureLevel},
		{OnceOnly, &sessionChecker{w, c.lifetimes, waits}},
		{OnceOnly, invariants.NewRetryChecker()},
		{Tokens, c.tokens},
		{FIFO, presence},
		{FIFO, fifo},
		{Timing, waits},
		{Permitted, c.auth},
		{Invariants, c.holders},
		{Timing, c.losses},
		{Invariants, predecessors},
		{Invariants, c.resizes},
		{Leaders, c.elections},
		{Interventions, invariants.NewInterventionChecker(c.losses)},
		{Specification, c.keys},
		{Quotas, invariants.NewQuotaChecker(usage)},
		{FIFO, &invariants.WakeupChecker{FIFO: fifo, Holders: c.holders, Losses: c.losses, Resizes: c.resizes}},
		{Timing, invariants.NewRecallChecker(fifo, c.holders)},
		{Invariants, invariants.StateChecker{}},
	}
	return c
}
