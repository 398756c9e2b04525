package check

import (
	"bytes"
	"errors"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestValidHistoryHasNoViolations checks that a valid history has no violations.
func TestValidHistoryHasNoViolations(t *testing.T) {
	h := validHistory()
	for _, v := range RunAll(h).Violations {
		t.Errorf("the valid history has a violation, want none: %v", v)
	}
}

// findOperation returns the first operation of a kind that satisfies the predicate, which may be nil.
func findOperation(h *History, kind Kind, is func(o *Operation) bool) *Operation {
	for i := range h.Operations {
		if o := &h.Operations[i]; o.Kind == kind && (is == nil || is(o)) {
			return o
		}
	}
	panic("the valid history has no such operation")
}

func hasToken(n uint64) func(o *Operation) bool {
	return func(o *Operation) bool { return o.Token == n && o.Outcome == Done }
}

func findChange(h *History, is func(c *Change) bool) *Change {
	i := slices.IndexFunc(h.Audit, func(c Change) bool { return is(&c) })
	if i < 0 {
		panic("the valid history has no such change")
	}
	return &h.Audit[i]
}

func findLockChange(h *History, name string, n uint64) *Change {
	return findChange(h, func(c *Change) bool {
		return c.Space == SpaceLocks && c.Record.Key == name &&
			slices.ContainsFunc(c.Lock.Holders, func(x Holder) bool { return x.Token == n })
	})
}

func findKeyChange(h *History, value string) *Change {
	return findChange(h, func(c *Change) bool { return c.Space == SpaceKeys && c.Record.Value == value })
}

func writesValue(value string) func(o *Operation) bool {
	return func(o *Operation) bool {
		return slices.ContainsFunc(o.Txn.Then, func(x KeyOp) bool { return x.Value == value })
	}
}

func readsValue(value string) func(o *Operation) bool {
	return func(o *Operation) bool {
		return o.Result != nil && len(o.Result.Results) == 1 && len(o.Result.Results[0].Records) == 1 &&
			o.Result.Results[0].Records[0].Value == value
	}
}

func deleteAt[T any](list []T, i int) []T { return slices.Delete(list, i, i+1) }

// TestEachCheckerDetectsItsInvalidHistories checks that each checker finds the violations that it is meant to find.
func TestEachCheckerDetectsItsInvalidHistories(t *testing.T) {
	for _, c := range []struct {
		checker, what string
		break_        func(h *History)
	}{
		{"audit", "a revision is missing", func(h *History) {
			h.Audit = slices.DeleteFunc(h.Audit, func(c Change) bool { return c.Record.Value == "2" })
		}},
		{"audit", "the end is missing", func(h *History) { h.Audit = h.Audit[:len(h.Audit)-1] }},
		{"audit", "a version is skipped", func(h *History) { findKeyChange(h, "2").Record.Version++ }},
		{"audit", "another create revision", func(h *History) { findKeyChange(h, "2").Record.Create++ }},
		{"audit", "a nonexistent key is deleted", func(h *History) { findKeyChange(h, "5").Deleted = true }},
		{"tokens", "a later grant has a smaller token", func(h *History) { findLockChange(h, "x", 1).Lock.Holders[0].Token = 50 }},
		{"tokens", "one token in two responses", func(h *History) { findOperation(h, Acquire, hasToken(3)).Token = 2 }},
		{"tokens", "tokens are not in revision order", func(h *History) {
			a, b := findOperation(h, Acquire, hasToken(4)), findOperation(h, Acquire, hasToken(5))
			a.Token, b.Token = 5, 4
		}},
		{"tokens", "a token moves to another session", func(h *History) {
			c := findChange(h, func(c *Change) bool {
				return c.Space == SpaceLocks && len(c.Lock.Holders) == 2 && c.Lock.Mode == Shared
			})
			c.Lock.Holders = slices.Clone(c.Lock.Holders)
			c.Lock.Holders[0].Session = 7
		}},
		{"tokens", "an ended token reappears", func(h *History) {
			c := findLockChange(h, "x", 3)
			c.Lock.Holders = []Holder{{Session: 1, Token: 1}}
		}},
		{"tokens", "a later request gets a smaller token, without revisions", func(h *History) {
			a, b := findOperation(h, Acquire, hasToken(1)), findOperation(h, Acquire, hasToken(4))
			a.Token, b.Token = 4, 1
			a.Revision, b.Revision = 0, 0
		}},
		{"exactly once", "written twice", func(h *History) {
			findKeyChange(h, "4").Record.Value = "2"
			findKeyChange(h, "2").Record.Key = "k"
		}},
		{"exactly once", "a rejected write took effect", func(h *History) { findOperation(h, Keys, writesValue("4")).Outcome = Refused }},
		{"grants", "a grant is not in the audit", func(h *History) { findOperation(h, Acquire, hasToken(3)).Token = 88 }},
		{"grants", "at another revision", func(h *History) { findOperation(h, Acquire, hasToken(3)).Revision++ }},
		{"grants", "to another session", func(h *History) { findOperation(h, Acquire, hasToken(3)).Session = 2 }},
		{"grants", "one of two locks", func(h *History) {
			o := findOperation(h, Acquire, hasToken(2))
			o.Claim = o.Claim[:1]
		}},
		{"grants", "in another mode", func(h *History) { findOperation(h, Acquire, hasToken(4)).Claim = []Item{{Name: "s"}} }},
		{"grants", "without a request", func(h *History) {
			i := slices.IndexFunc(h.Operations, func(o Operation) bool { return o.Kind == Acquire && o.Token == 3 })
			h.Operations = deleteAt(h.Operations, i)
		}},
		{"grants", "without a request of a client that does not know its session", func(h *History) {
			i := slices.IndexFunc(h.Operations, func(o Operation) bool { return o.Kind == Acquire && o.Session == 0 })
			h.Operations = deleteAt(h.Operations, i)
		}},
		{"grants", "one claim, two grants", func(h *History) {
			findOperation(h, Acquire, hasToken(3)).Outcome = Refused
			i := slices.IndexFunc(h.Operations, func(o Operation) bool { return o.Kind == Acquire && o.Outcome == Unknown })
			h.Operations[i].Claim = []Item{{Name: "x"}, {Name: "y"}}
		}},
		{"grants", "the release did not happen", func(h *History) {
			c := findChange(h, func(c *Change) bool { return c.Space == SpaceLocks && c.Record.Key == "x" && len(c.Lock.Holders) == 0 })
			c.Lock.Ended = []Tenure{{Session: 1, Token: 1, Ended: "expired"}}
		}},
		{"grants", "the last release did not happen", func(h *History) {
			c := &h.Audit[len(h.Audit)-1]
			c.Lock.Holders = []Holder{{Session: 6, Token: c.Lock.Ended[0].Token}}
		}},
		{"grants", "a release at another revision", func(h *History) { findOperation(h, Release, hasToken(3)).Revision++ }},
		{"grants", "a proclamation is lost", func(h *History) { findOperation(h, Proclaim, nil).Value = "nothing" }},
		{"grants", "another term", func(h *History) { findOperation(h, Campaign, nil).Term++ }},
		{"grants", "a rejection names an unknown holder", func(h *History) {
			findOperation(h, Acquire, func(o *Operation) bool { return o.Code == "HELD" }).Token = 66
		}},
		{"grants", "a rejection names a holder that had ended", func(h *History) {
			o := findOperation(h, Acquire, func(o *Operation) bool { return o.Code == "HELD" })
			end := findOperation(h, Release, hasToken(2)) // This release ends the holder that the response names.
			o.Invoke, o.Return = end.Return+ms/4, end.Return+ms/2
		}},
		{"grants", "the holder's release is rejected", func(h *History) {
			o := *findOperation(h, Release, hasToken(3))
			got := findOperation(h, Acquire, hasToken(3))
			o.Outcome, o.Code, o.Revision = Refused, "NOT_HOLDER", 0
			o.Invoke, o.Return = got.Return+ms/4, got.Return+ms/2
			timeline := Operation{
				Kind:     Keys,
				Outcome:  Done,
				Session:  o.Session,
				Revision: got.Revision,
				Invoke:   got.Return + ms*5/8,
				Return:   got.Return + ms*3/4,
			}
			h.Operations = append(h.Operations, o, timeline)
		}},
		{"grants", "the leader's proclamation is rejected", func(h *History) {
			o := *findOperation(h, Proclaim, nil)
			timeline := Operation{
				Kind:     Keys,
				Outcome:  Done,
				Session:  o.Session,
				Revision: o.Revision,
				Invoke:   o.Return + ms/16,
				Return:   o.Return + ms/8,
			}
			o.Outcome, o.Code, o.Revision, o.Invoke = Refused, "NOT_HOLDER", 0, o.Return
			h.Operations = append(h.Operations, o, timeline)
		}},
		{"grants", "a rejection names a later holder", func(h *History) {
			o := findOperation(h, Acquire, func(o *Operation) bool { return o.Code == "HELD" })
			first := findOperation(h, Acquire, hasToken(1))
			o.Invoke, o.Return = first.Invoke-ms/2, first.Invoke-ms/4
		}},
		{"keys", "a stale read", func(h *History) { findOperation(h, Keys, readsValue("1")).Revision += 2 }},
		{"keys", "another value", func(h *History) { findOperation(h, Keys, readsValue("7")).Result.Results[0].Records[0].Value = "4" }},
		{"keys", "a compare has the wrong result", func(h *History) {
			o := findOperation(h, Keys, writesValue("3"))
			o.Result = &Result{Succeeded: true, Results: []KeyResult{{}}}
		}},
		{"keys", "half a transaction", func(h *History) { findKeyChange(h, "5").Record.Key = "m" }},
		{"keys", "without a writer", func(h *History) { findKeyChange(h, "7").Record.Value = "8" }},
		{"keys", "an acknowledged write is lost", func(h *History) {
			o := *findOperation(h, Keys, writesValue("4"))
			o.Revision = 3
			h.Operations = append(h.Operations, o)
		}},
		{"keys", "two writes have one revision", func(h *History) {
			findOperation(h, Keys, writesValue("2")).Revision = findOperation(h, Keys, writesValue("1")).Revision
		}},
		{"keys", "a write of unknown outcome precedes its request", func(h *History) {
			o := findOperation(h, Keys, func(o *Operation) bool { return o.Outcome == Unknown })
			o.Invoke = h.Operations[len(h.Operations)-1].Return + ms
		}},
		{"keys", "a key outlives its session", func(h *History) {
			c := findChange(h, func(c *Change) bool { return c.Deleted && c.Record.Key == "mine" })
			c.Record.Key = "k"
		}},
		{"real time", "an older read after a newer one", func(h *History) {
			h.Operations[len(h.Operations)-1].Revision = 2
		}},
		{"real time", "a write at no new revision", func(h *History) {
			findOperation(h, Keys, writesValue("4")).Revision = findOperation(h, Keys, writesValue("2")).Revision
		}},
		{"watches", "a change is missing", func(h *History) { h.Watches[0].Deliveries = deleteAt(h.Watches[0].Deliveries, 1) }},
		{"watches", "the last changes are missing", func(h *History) {
			d := h.Watches[1].Deliveries
			h.Watches[1].Deliveries = d[:len(d)-2]
		}},
		{"watches", "a duplicate delivery", func(h *History) {
			h.Watches[0].Deliveries = slices.Insert(h.Watches[0].Deliveries, 1, h.Watches[0].Deliveries[0])
		}},
		{"watches", "out of order", func(h *History) {
			d := h.Watches[1].Deliveries
			d[0], d[1] = d[1], d[0]
		}},
		{"watches", "a revision in parts", func(h *History) {
			for i, d := range h.Watches[0].Deliveries {
				if len(d.Changes) == 2 {
					rest := Delivery{Changes: d.Changes[1:], Revision: d.Revision}
					h.Watches[0].Deliveries[i].Changes = d.Changes[:1]
					h.Watches[0].Deliveries[i].Revision = 0
					h.Watches[0].Deliveries = slices.Insert(h.Watches[0].Deliveries, i+1, rest)
					return
				}
			}
		}},
		{"watches", "a change outside the range", func(h *History) { h.Watches[0].Key, h.Watches[0].End = "l", "m" }},
		{"watches", "another previous version", func(h *History) {
			h.Watches[0].Deliveries[1].Changes[0].Prev = nil
		}},
		{"watches", "another value", func(h *History) { h.Watches[0].Deliveries[0].Changes[0].Record.Value = "9" }},
		{"watches", "resumed too late", func(h *History) { h.Watches[1].Deliveries[3].Resumed += 4 }},
		{"watches", "a bookmark ahead of the changes", func(h *History) { h.Watches[1].Deliveries[0].Revision += 4 }},
		{"watches", "a leader is missing", func(h *History) { h.Watches[2].Deliveries = deleteAt(h.Watches[2].Deliveries, 1) }},
		{"watches", "another leader", func(h *History) {
			c := &h.Watches[2].Deliveries[0].Changes[0]
			e := *c.Election
			e.Token++
			c.Election = &e
		}},
		{"never early", "a lock ends before the safe time", func(h *History) { h.Sessions[0].Safe = firstReportedEnd(h, 4) + 6*ms }},
		{"never early", "another watcher sees a lock end early", func(h *History) {
			h.Sessions[0].Safe = firstReportedEnd(h, 4)
			w := h.Watches[1]
			w.Deliveries = slices.Clone(w.Deliveries)
			for i := range w.Deliveries {
				w.Deliveries[i].At -= 6 * ms
			}
			h.Watches = append(h.Watches, w)
		}},
		{"never early", "a leadership ends before the safe time", func(h *History) { h.Sessions[1].Safe = firstReportedEnd(h, 7) + 6*ms }},
		{"never early", "a key is deleted before the safe time", func(h *History) {
			h.Watches = h.Watches[:1] // Keep only the watch of keys.
			h.Sessions[0].Safe = firstReportedEnd(h, 4) + 6*ms
		}},
		{"never early", "a key is deleted before its session is closed", func(h *History) {
			h.Watches = h.Watches[:1] // Keep only the watch of keys.
			h.Sessions[0].Safe, h.Sessions[0].Closed = firstReportedEnd(h, 4)+9*ms, firstReportedEnd(h, 4)+6*ms
		}},
		{"grants", "a rejected release took effect", func(h *History) {
			o := findOperation(h, Release, hasToken(3))
			o.Outcome, o.Code, o.Revision = Refused, "NOT_HOLDER", 0
		}},
		{"grants", "a rejected resignation took effect", func(h *History) {
			o := findOperation(h, Resign, nil)
			o.Outcome, o.Code, o.Revision = Refused, "NOT_HOLDER", 0
		}},
		{"grants", "a rejected transfer took effect", func(h *History) {
			o := findOperation(h, Resign, nil)
			findChange(h,
				func(c *Change) bool { return c.Space == SpaceElections && c.Election.Leader == nil }).Election.Last.Ended = "transferred"
			o.Kind, o.Outcome, o.Code, o.Revision = Transfer, Refused, "NOT_HOLDER", 0
		}},
		{"grants", "a rejected proclamation took effect", func(h *History) {
			o := findOperation(h, Proclaim, nil)
			o.Outcome, o.Code, o.Revision = Refused, "NOT_HOLDER", 0
		}},
		{"beliefs", "two holders at once", func(h *History) {
			findOperation(h, Acquire, hasToken(1)).Until = findOperation(h, Acquire, hasToken(3)).Return + 1
		}},
		{"beliefs", "exclusive beside shared", func(h *History) {
			findOperation(h, Acquire, hasToken(4)).Until = findOperation(h, Acquire, hasToken(5)).Return + 1
			findOperation(h, Acquire, hasToken(5)).Claim = []Item{{Name: "s"}}
		}},
		{"beliefs", "more permits than there are", func(h *History) {
			findOperation(h, Acquire, hasToken(6)).Until = findOperation(h, Acquire, hasToken(7)).Return + 1
			findOperation(h, Acquire, hasToken(7)).Claim = []Item{{Name: "many", Mode: Permits, Permits: 4, Capacity: 5}}
		}},
		{"beliefs", "more permits than after a resize", func(h *History) {
			findOperation(h, Acquire, hasToken(6)).Until = findOperation(h, Acquire, hasToken(7)).Return + 1
			h.Resizes[0].Invoke, h.Resizes[0].Return = 0, 0
		}},
		{"tokens", "a grant above a resized capacity", func(h *History) { findLockChange(h, "many", 7).Lock.Capacity = 1 }},
		{"tokens", "above the capacity without a resize", func(h *History) { h.Resizes[0].Outcome = Refused }},
		{"resizes", "a resize had no effect", func(h *History) { h.Resizes[0].Capacity = 9 }},
		{"resizes", "a capacity before its resize", func(h *History) { h.Resizes[0].Revision++ }},
		{"beliefs", "two leaders", func(h *History) {
			findOperation(h, Campaign, nil).Until = findOperation(h, Campaign, func(o *Operation) bool { return o.Term == 2 }).Return + 1
		}},
		{"beliefs", "two holders before the break is requested", func(h *History) {
			x := &h.Interventions[0]
			x.Invoke = findOperation(h, Acquire, func(o *Operation) bool { return o.Session == 13 }).Return + 1
		}},
		{"beliefs", "two holders after a break that is not forced", func(h *History) { h.Interventions[0].Force = false }},
		{"beliefs", "a leader still works when its successor starts after a transfer", func(h *History) {
			successor := findOperation(h, Campaign, func(o *Operation) bool { return o.Session == 16 })
			findOperation(h, Campaign, func(o *Operation) bool { return o.Session == 15 }).Until = successor.Return + 1
		}},
		{"interventions", "a break did not happen", func(h *History) { h.Interventions[0].Token++ }},
		{"interventions", "a break of another lock", func(h *History) { h.Interventions[0].Name = "x" }},
		{"interventions", "a broken lock has another end reason", func(h *History) {
			findChange(h, func(c *Change) bool {
				return c.Space == SpaceLocks && c.Record.Key == "w" && len(c.Lock.Ended) == 1
			}).Lock.Ended[0].Ended = "released"
		}},
		{"interventions", "a lock ends after its break was acknowledged", func(h *History) {
			x := &h.Interventions[0]
			x.Invoke, x.Return = findOperation(h, Acquire, func(o *Operation) bool { return o.Session == 12 }).Invoke-ms/2, 0
		}},
		{"interventions", "without a request", func(h *History) { h.Interventions = deleteAt(h.Interventions, 0) }},
		{"interventions", "a rejected break took effect", func(h *History) {
			h.Interventions[0].Outcome, h.Interventions[0].Code = Refused, "TOKEN_MISMATCH"
		}},
		{"interventions", "an ended session continues", func(h *History) {
			i := slices.IndexFunc(h.Interventions, func(x Intervention) bool { return x.Kind == EndSession })
			h.Interventions[i].Session, h.Interventions[i].Return = 16, h.Interventions[i].Invoke
		}},
		{"interventions", "a session that was ended keeps its lock", func(h *History) {
			i := slices.IndexFunc(h.Audit, func(c Change) bool {
				return c.Space == SpaceLocks && c.Record.Key == "w" && len(c.Lock.Ended) == 1 && c.Lock.Ended[0].Ended == "ended"
			})
			h.Audit = deleteAt(h.Audit, i)
		}},
		{"interventions", "a current token is rejected", func(h *History) {
			got := findOperation(h, Acquire, func(o *Operation) bool { return o.Session == 13 })
			x := &h.Interventions[1]
			x.Token = got.Token
			x.Invoke, x.Return = got.Return+ms/8, got.Return+ms/4
			h.Operations = append(h.Operations, Operation{
				Kind:     Keys,
				Outcome:  Done,
				Session:  2,
				Revision: got.Revision,
				Invoke:   got.Return + ms*3/8,
				Return:   got.Return + ms/2,
			})
		}},
		{"interventions", "a notice has another token", func(h *History) { h.Notices[0].Token++ }},
		{"interventions", "a waiting client is notified about another lock", func(h *History) {
			h.Notices[0].Name, h.Notices[0].Token = "x", 0
		}},
		{"interventions", "notified with another reason", func(h *History) { h.Notices[0].Ended = "transferred" }},
		{"interventions", "notified before the request", func(h *History) { h.Notices[0].At = h.Interventions[0].Invoke - 1 }},
		{"interventions", "another session is notified of its end", func(h *History) { h.Notices[1].Session++ }},
		{"interventions", "notified without operators", func(h *History) { h.Interventions, h.Notices = nil, h.Notices[1:] }},
	} {
		t.Run(c.checker+"/"+c.what, func(t *testing.T) {
			h := validHistory()
			c.break_(h)
			for _, k := range Checkers() {
				if k.Name == c.checker {
					if len(k.Check(h)) == 0 {
						t.Errorf("the checker %q found no violation in the invalid history, want at least one", c.checker)
					}
					return
				}
			}
			t.Fatalf("Checkers() has no checker named %q, which this test case needs", c.checker)
		})
	}
}

// TestEveryCheckerHasAnInvalidHistoryTestCase checks that each checker has an invalid history to detect. Otherwise a checker could be
// unable to fail.
func TestEveryCheckerHasAnInvalidHistoryTestCase(t *testing.T) {
	source, err := os.ReadFile("check_test.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range Checkers() {
		if !bytes.Contains(source, []byte("{\""+c.Name+"\", ")) {
			t.Errorf("TestEachCheckerDetectsItsInvalidHistories has no invalid history for the checker %q, want at least one", c.Name)
		}
	}
}

// firstReportedEnd returns when a watch first reported the end of a session.
func firstReportedEnd(h *History, session uint64) Time {
	first := Forever
	for _, e := range reportedSessionEnds(h) {
		if e.session == session {
			first = min(first, e.at)
		}
	}
	return first
}

// TestCheckersCountEveryDeclaredKindOfCaseAndNoOther checks that the valid history has cases of every kind, that an empty history has
// none, and that a checker counts only the kinds that it declares.
func TestCheckersCountEveryDeclaredKindOfCaseAndNoOther(t *testing.T) {
	for _, c := range RunAll(validHistory()).Unexercised() {
		t.Errorf("the valid history has no case of the kind %v, want at least one", c)
	}
	j := RunAll(&History{AuditFrom: 2, AuditTo: 1})
	if idle := j.Unexercised(); len(idle) != len(j.Counts) {
		t.Errorf("the case counts of an empty history are %v, want 0 for every kind", j.Counts)
	}
	for _, c := range Checkers() {
		for what := range c.run(validHistory()).cases {
			if !slices.Contains(c.CaseKinds, what) {
				t.Errorf("the checker %q counts cases of the kind %q, want only its declared CaseKinds %q", c.Name, what, c.CaseKinds)
			}
		}
	}
}

// TestUnusualValidHistoriesHaveNoViolations checks that unusual but valid histories have no violations.
func TestUnusualValidHistoriesHaveNoViolations(t *testing.T) {
	for what, change := range map[string]func(h *History){
		"a watch whose history was compacted": func(h *History) {
			d := h.Watches[0].Deliveries
			h.Watches[0].Deliveries = append([]Delivery{{Resumed: d[1].Changes[0].Revision, Compacted: true}}, d[1:]...)
		},
		"a transaction of unknown outcome that did not happen": func(h *History) {
			x := put("k", "never")
			h.Operations = append(h.Operations, Operation{Client: "c9", Kind: Keys, Session: 9, Txn: &x, Outcome: Unknown, Return: Forever})
		},
		"a read that may be stale": func(h *History) {
			o := *findOperation(h, Keys, readsValue("1"))
			o.Stale = true
			o.Invoke, o.Return = h.Operations[len(h.Operations)-1].Return+ms, h.Operations[len(h.Operations)-1].Return+2*ms
			h.Operations = append(h.Operations, o)
		},
		"other clients whose requests are not recorded": func(h *History) {
			i := slices.IndexFunc(h.Operations, func(o Operation) bool { return o.Kind == Acquire && o.Outcome == Unknown })
			h.Operations = deleteAt(h.Operations, i)
			h.Strangers = true
		},
		"a key deleted by the close of its session": func(h *History) {
			h.Watches = h.Watches[:1] // Keep only the watch of keys.
			h.Sessions[0].Safe, h.Sessions[0].Closed = firstReportedEnd(h, 4)+9*ms, firstReportedEnd(h, 4)-ms
		},
		"a key of a session that a client deleted": func(h *History) {
			first := firstReportedEnd(h, 4)
			h.Watches = h.Watches[:1] // Keep only the watch of keys.
			x := Txn{Then: []KeyOp{{Action: Delete, Key: "mi", End: "mj"}}}
			h.Operations = append(h.Operations, Operation{Client: "c9", Kind: Keys, Session: 9, Txn: &x, Outcome: Unknown, Return: Forever})
			h.Sessions[0].Safe = first + 9*ms
		},
		"a leadership whose end is reported at its safe time": func(h *History) { h.Sessions[1].Safe = firstReportedEnd(h, 7) },
		"a break with an unknown outcome": func(h *History) {
			h.Interventions[0].Outcome, h.Interventions[0].Return = Unknown, Forever
		},
		"a release that confirms the stop after a break": func(h *History) {
			x := h.Interventions[0]
			h.Operations = append(h.Operations, Operation{
				Client: "c12", Kind: Release, Session: 12, Claim: []Item{{Name: x.Name}}, Token: x.Token,
				Invoke: x.Return, Return: x.Return + ms/4, Outcome: Done,
			})
		},
		"a claim that was broken before its client heard of the grant": func(h *History) { h.Notices[0].Token = 0 },
		"a leader that is notified of its own hand-over": func(h *History) {
			o := findOperation(h, Campaign, nil)
			h.Operations = append(h.Operations, Operation{
				Client:  o.Client,
				Kind:    Transfer,
				Session: o.Session,
				Claim:   o.Claim,
				Token:   o.Token,
				Invoke:  o.Return,
				Return:  Forever,
				Outcome: Unknown,
			})
			h.Notices = append(h.Notices, Notice{
				Client:  o.Client,
				Session: o.Session,
				Name:    o.Claim[0].Name,
				Token:   o.Token,
				Ended:   "transferred",
				At:      o.Until,
			})
		},
		"a resignation rejected after an operator resigned for the leader": func(h *History) {
			i := slices.IndexFunc(h.Interventions, func(x Intervention) bool { return x.Kind == ResignAs })
			x := h.Interventions[i]
			h.Operations = append(h.Operations, Operation{
				Client: "c9", Kind: Resign, Session: x.Session, Claim: []Item{{Name: x.Name}}, Token: x.Token,
				Invoke: x.Return, Return: x.Return + ms/4, Outcome: Refused, Code: "NOT_HOLDER",
			})
		},
		"a release rejected after a release of unknown outcome": func(h *History) {
			o := findOperation(h, Release, hasToken(3))
			again := *o
			again.Outcome, again.Revision, again.Return = Unknown, 0, Forever
			o.Outcome, o.Code, o.Revision = Refused, "NOT_HOLDER", 0
			h.Operations = append(h.Operations, again)
		},
		"a hold that begins exactly when another ends": func(h *History) {
			findOperation(h, Acquire, hasToken(1)).Until = findOperation(h, Acquire, hasToken(2)).Return
		},
	} {
		h := validHistory()
		change(h)
		for _, v := range RunAll(h).Violations {
			t.Errorf("the valid history with %s has a violation, want none: %v", what, v)
		}
	}
}

// TestHistoryIsUnchangedAfterEncodingAndDecoding checks that a history is unchanged after encoding and decoding.
func TestHistoryIsUnchangedAfterEncodingAndDecoding(t *testing.T) {
	h := validHistory()
	var b bytes.Buffer
	if err := h.Write(&b); err != nil {
		t.Fatal(err)
	}
	back, err := Read(&b)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(h, back) {
		t.Errorf("the decoded history is\n%+v\nwant the original history\n%+v", back, h)
	}
	if _, err := Read(strings.NewReader("{")); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Read of a truncated history returned %v, want %v", err, io.ErrUnexpectedEOF)
	}
}
