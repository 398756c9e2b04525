// Package elections decides which candidate leads.
//
// An election is an exclusive lock with observers: its holder leads, and every
// client can see which session that is and what it proclaims. Candidates are
// claims with a value; their queue and their grants are those of package locks.
// What happens in an election, in order:
//
//  1. A candidate stands, with a value of at most 64 KiB. It leads at once when
//     the election has no leader and no delay runs, and waits otherwise.
//  2. A new leader gets the next token of the cell's one counter and the next
//     term of the election. It learns about its predecessor: how its tenure
//     ended, its token, and the last value that it proclaimed, also when there
//     was no leader in between. A leader that is cancelled before its caller
//     has led passes its own predecessor on.
//  3. The leader may proclaim another value, which makes a new revision and
//     leaves token and term as they are.
//  4. It resigns, hands over to a candidate that it names, is broken by an
//     operator, is pre-empted, or its session ends. The next leader begins in
//     the same revision, so that observers see one change, unless the old
//     leader had a delay and did not leave by itself.
//
// # The order of candidates
//
// Candidates lead in the order in which they stood, unless they ask for more. A
// priority of -1000 to 1000 (0 unless stated) is worth as many aging intervals
// of waiting. The effective priority of a candidate is its stated priority plus
// one for each interval that it has waited, in cluster time, growing steadily.
// The highest leads next, and of equal ones the one that stood first. All
// candidates age at the same pace, so the order of two never changes while both
// wait, and none waits for ever behind newcomers: a candidate is overtaken only
// by those that stand within (their priority - its own) intervals after it. The
// interval is 1 s to 365 days, a minute unless stated. An election has one
// interval while it is in use: a candidate that states another is refused,
// since two would give no order.
//
// Pre-emption happens only when a candidate asks for it. Such a candidate ends
// the tenure of a leader of strictly lower stated priority (waiting and leading
// do not raise that) once the leader has led for the minimum tenure that it
// requested when it stood: 0 to 30 days, 0 unless stated. The tenure ends as
// transferred, in one revision with the beginning of the new leader's. Of
// several, the one with the highest stated priority leads, of equal ones the
// first in the queue. A candidate that would be pre-empted at the moment of its
// grant is passed over in favour of the one that would do it; a minimum tenure
// prevents that.
//
// A leader that is pre-empted or broken continues to lead until it hears of it,
// like the holder of a broken lock. The token protects the resource meanwhile.
// A leader that hands over or resigns knows beforehand.
//
// # Delays
//
// The work of a lost leader continues until it is stopped. So a candidate can
// request a delay of up to an hour: when its tenure ends in any other way than
// by its own resigning or handing over, the election has no leader for that
// long. Then the candidate leads for which the tenure was ended, a challenger
// or one that an operator named, if it still waits, and otherwise the first in
// the queue; as always, one that would be pre-empted at that moment is passed
// over. A candidate that does not want to wait ends no tenure that has a delay.
//
// The end of the tenure is one revision, with a record that says until when the
// delay lasts, and the beginning of the next leader's another. When no
// candidate waits at the end of the delay there is no second revision: the
// record stays as it is, and its delay is over.
//
// # Terms: how an observer knows that it missed no leader
//
// The record of an election is written in each revision that changes its leader
// or the leader's value, and in no other. It has the term: 1 for the first
// leader, one more for each. A record with the same term is a proclamation, or
// says that the leader is gone and there is no other. One with the next term is
// the next leader, and says how the one before ended. A revision has at most
// one new leader. So an observer that has seen term 7 and sees term 8 has
// missed none, and one that sees term 9 has missed exactly one. It need not
// trust the node that delivered the records.
//
// An election without a leader keeps its record, with the predecessor for the
// next leader, for as long as that matters. When the last leader was lost
// (expired, ended, broken), this is until there is another one. When it left in
// order (resigned, or its owner closed the session), the record is forgotten
// once the history of its last change is compacted, unless a delay runs at that
// moment. Terms then begin at 1 again, and the create revision of the record is
// a new one, which distinguishes the two lives; tokens continue to increase.
//
// There is no vote: the cell decides, not the candidates.
//
// The package is pure: no clock, no randomness, no goroutine, no I/O. A refusal
// is a value; iteration is in a stated order.
package elections
