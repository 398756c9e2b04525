// Package warnings decides which conditions of a cell need an operator's attention. conch status and the web UI show the same
// warnings. Package internal/health defines the stricter notion of a healthy cluster, whose problems are included here.
package warnings

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sessions"
)

const (
	// MaxPerKind limits the number of warnings about locks, about sessions, about jobs, and about each kind of election.
	MaxPerKind = bounds.WarningsPerKind
	// A lock is overdue once it has been held overdueFactor times as long as is typical, and for at least minOverdueHold.
	overdueFactor  = 5
	minOverdueHold = 10 * time.Minute
)

// Warning is one condition that needs attention. Kind determines which other fields are set. Times are Unix milliseconds.
type Warning struct {
	// Kind is node, disk, differs, clock, certificate, quota, memory, held, disconnected, expiring, lost, cell, vote, frontend,
	// plaintext, link, client-ca, zone, zone-name, leader-changes, job-quota, job, election, denied or monitoring.
	Kind        string      `json:"what"`
	Name        string      `json:"name,omitempty"` // the node, lock, election or job
	Cell        string      `json:"-"`              // set only for a problem from the health check
	Host        string      `json:"host,omitempty"` // the holder's host
	Since       int64       `json:"since,omitempty"`
	Expiry      int64       `json:"ends,omitempty"`  // when the session or certificate expires
	TypicalHold int64       `json:"usual,omitempty"` // in milliseconds
	Waiting     int         `json:"waiting,omitempty"`
	NextHost    string      `json:"next,omitempty"` // the first waiter's host
	Term        uint64      `json:"term,omitempty,string"`
	IsElection  bool        `json:"election,omitempty"` // Name is an election; set only for the kind disconnected
	Session     sessions.ID `json:"-"`                  // set only for the kind disconnected
	// FailureTolerance is how many more voters may fail without a loss of quorum.
	FailureTolerance int    `json:"spare"`
	FreeBytes        uint64 `json:"free,omitempty"`
	// Text is the complete message, for problems from the health check, for jobs, for unsafe settings, for a failed
	// leader, for failing elections, for shards, for disconnected holders, for CAs, and for memory that another cell uses.
	Text string `json:"text,omitempty"`
	// Advice is the consequence or the remedy. The web UI sets it, and shows it if there is no Text.
	Advice string `json:"advice,omitempty"`
}

// Key identifies a warning among the warnings of a cell.
func (w Warning) Key() string {
	if w.Cell != "" {
		return w.Kind + "/" + w.Name + "/" + w.Cell
	}
	return w.Kind + "/" + w.Name
}

// Messages converts warnings to their wire format.
func Messages(list []Warning) (messages []*api.Look) {
	for _, w := range list {
		messages = append(messages, &api.Look{
			What: w.Kind, Name: w.Name, Host: w.Host, SinceUnixMs: w.Since, EndsUnixMs: w.Expiry, UsualMs: w.TypicalHold,
			Waiting: uint64(w.Waiting), Next: w.NextHost, Spare: uint64(w.FailureTolerance), Text: w.Text,
		})
	}
	return messages
}

// Lock describes a held lock. Times are Unix milliseconds.
type Lock struct {
	Name, Host, NextHost string
	Waiting              int
	HeldSince            int64
	TypicalHold          int64 // median hold time in milliseconds; 0 if unknown
}

// SilentHolder is a holder whose session has missed keep-alives.
type SilentHolder struct {
	Lock
	Session               sessions.ID
	LastKeepAlive, Expiry int64
}

// LeaderlessElection is an election without a leader, whose last leader was lost or has reported a failure.
type LeaderlessElection struct {
	Name    string
	Term    uint64
	Since   int64
	Waiting int
	Failure string // the cause that the last leader has reported; empty if there is none
}

// State is the input of [Find]. It contains only what the viewer may see.
type State struct {
	Status    *api.StatusResponse
	NowMillis int64
	// Problems come from the health check of all cells.
	Problems []*api.Look
	// Locks are the candidates for overdue locks: the most contended and the longest held. A lock may occur twice.
	Locks               []Lock
	SilentHolders       []SilentHolder
	DisconnectedHolders []DisconnectedHolder // the longest disconnected first
	Elections           []LeaderlessElection
	ShardGroups         []ShardGroup
	FailedTerms         failedterms.Report
	Denials             []denials.Denial
	// Jobs is the result of [ForJobs] and [ForUnmonitoredJobs].
	Jobs []Warning
	// ElectionCount is the number of elections in the cell, or 0 if the viewer may not see all of them.
	ElectionCount int
	// CAs are the CAs that the responding node knows, or nil if the viewer may not observe the cluster.
	CAs []certs.CA
}

// Find returns the warnings for a cell, the most important first.
func Find(s State) []Warning {
	cell, list := s.Status.GetCell(), ForNodes(s.Status, s.NowMillis)
	for _, p := range s.Problems {
		list = append(list, Warning{Kind: p.GetWhat(), Name: p.GetName(), Cell: p.GetCell(), Text: p.GetText()})
	}
	limit := len(list) + MaxPerKind
	for _, l := range s.Locks {
		if at := OverdueAt(l.HeldSince, l.TypicalHold); at != 0 && s.NowMillis > at && len(list) < limit {
			list = appendOnce(list, Warning{
				Kind:        "held",
				Name:        l.Name,
				Host:        l.Host,
				Since:       l.HeldSince,
				TypicalHold: l.TypicalHold,
				Waiting:     l.Waiting,
			})
		}
	}
	disconnected := forDisconnectedHolders(cell, s.DisconnectedHolders, s.NowMillis)
	list = append(list, disconnected...)
	for _, h := range s.SilentHolders {
		if slices.ContainsFunc(disconnected, func(w Warning) bool { return w.Session == h.Session }) {
			continue
		}
		list = appendOnce(list, Warning{
			Kind:     "expiring",
			Name:     h.Name,
			Host:     h.Host,
			Since:    h.LastKeepAlive,
			Expiry:   h.Expiry,
			NextHost: h.NextHost,
			Waiting:  h.Waiting,
		})
	}
	list = append(list, forShardGroups(cell, s.ShardGroups, s.NowMillis)...)
	for _, e := range s.Elections {
		list = append(list, forLeaderlessElection(cell, e))
	}
	list = append(list, forCertificates(s.Status, s.CAs, s.NowMillis)...)
	return slices.Concat(list, forFailingElections(cell, s.FailedTerms, s.ShardGroups), forTopology(s.Status), forPlainText(s.Status),
		forUnmonitoredElections(s.ElectionCount, s.FailedTerms), forDenials(cell, s.Denials), s.Jobs)
}

// appendOnce appends w unless the list has a warning with the same key. Several holders can share a lock, and a node can share
// its name with its replacement.
func appendOnce(list []Warning, w Warning) []Warning {
	if slices.ContainsFunc(list, func(other Warning) bool { return other.Key() == w.Key() }) {
		return list
	}
	return append(list, w)
}

// OverdueAt returns when a lock that has been held since the given time counts as held unusually long, or 0 if its typical hold
// time is unknown. All values are in milliseconds.
func OverdueAt(since, typicalHold int64) int64 {
	if typicalHold == 0 {
		return 0
	}
	return since + max(minOverdueHold.Milliseconds(), overdueFactor*typicalHold)
}
