package rbac

import (
	"fmt"
	"strings"
)

// A denial lists at most maxListedRanges permitted ranges, and quotes at most maxQuotedRunes of each name.
const (
	maxListedRanges = 3
	maxQuotedRunes  = 100
)

// ExplainDenial returns the message for an identity whose permissions do not cover a need. The message says which names the identity may
// use instead, or else how to get the permission. Unlike [Need.Rejection], this text is never stored, so it can change between versions.
func (h *Permissions) ExplainDenial(identity string, n Need) string {
	verb, plural, names := n.Verb.String(), n.Kind.String(), n.Names
	jobs, isJob := n.Jobs()
	if isJob {
		plural, names = "jobs", jobs
		if n.Verb == Write {
			verb = "change"
		}
	}
	permitted := h.describePermitted(n, plural, isJob)
	object := describeNames(plural, names)
	if names == Everything && permitted != "" {
		object = "all " + object
	}
	text := fmt.Sprintf("%s may not %s %s", identity, verb, object)
	if permitted != "" {
		text += ", only " + permitted
	}
	if permitted == "" || identity == Anonymous {
		text += ": " + Remedy(identity)
	}
	return text
}

// describePermitted lists the names on which the need's verb is allowed, or returns "". Job records count as jobs, and not as keys.
func (h *Permissions) describePermitted(n Need, plural string, isJob bool) string {
	var list []string
	for _, x := range h.allowed[n.Kind] {
		if x.verb != n.Verb {
			continue
		}
		for _, names := range x.ranges {
			records, hasJobs := names.intersect(Beginning(Runs))
			switch {
			case isJob && hasJobs:
				names = jobNamesOf(records)
			case isJob, n.Kind == Keys && isJobRecords(names):
				continue
			}
			if len(list) == maxListedRanges {
				return strings.Join(list, ", ") + " and others (see conch auth whoami)"
			}
			list = append(list, describeNames(plural, names))
		}
	}
	return strings.Join(list, " and ")
}

// Jobs returns the names of the jobs that a need is about, if it is only about job records.
func (n Need) Jobs() (names Range, ok bool) {
	if n.Kind != Keys || !isJobRecords(n.Names) {
		return Range{}, false
	}
	return jobNamesOf(n.Names), true
}

// isJobRecords reports whether a range of keys contains only job records.
func isJobRecords(keys Range) bool { return rangesCover([]Range{Beginning(Runs)}, keys) }

// jobNamesOf returns the names of the jobs in a range of job records.
func jobNamesOf(records Range) Range {
	to, ok := strings.CutPrefix(records.To, Runs)
	if !ok {
		to = ""
	}
	return Range{strings.TrimPrefix(records.From, Runs), to}
}

// describeNames returns a noun phrase such as `the lock "backup"`.
func describeNames(plural string, r Range) string {
	switch {
	case plural == Cluster.String():
		return "the cluster"
	case r == Everything:
		return plural
	case plural == Sessions.String(): // The names in a rule for sessions are their owners.
		return "the sessions of " + describeNames(Identities.String(), r)
	case r == Exactly(r.From) && plural == Identities.String():
		return "the identity " + quoteShortened(r.From)
	case r == Exactly(r.From):
		return "the " + strings.TrimSuffix(plural, "s") + " " + quoteShortened(r.From)
	case r == Beginning(r.From):
		return plural + " that start with " + quoteShortened(r.From)
	case r.To == "":
		return plural + " from " + quoteShortened(r.From)
	}
	return plural + " from " + quoteShortened(r.From) + " to " + quoteShortened(r.To)
}

func quoteShortened(name string) string {
	if short := fmt.Sprintf("%.*s", maxQuotedRunes, name); len(short) < len(name) {
		name = short + "…"
	}
	return fmt.Sprintf("%q", name)
}
