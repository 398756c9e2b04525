// Package elections is the state machine that decides which candidate leads an election.
//
// An election is an exclusive lock with observers: the holder is the leader, and every client can see the leader's session and
// value. Candidates are claims with a value, queued and granted by package locks. An election proceeds as follows:
//
//  1. A candidate campaigns with a value of at most 64 KiB. It leads at once if
//     the election has no leader and no delay is running, and waits otherwise.
//  2. A new leader gets the next fencing token of the cell and the next term of
//     the election. It learns its predecessor's token, last value and reason
//     for leaving, even if there was no leader in between. A leader that is
//     cancelled before its caller has led passes its own predecessor on.
//  3. The leader may proclaim a new value, which creates a new revision and
//     leaves the token and the term unchanged.
//  4. The leader resigns, hands over to a named candidate, is removed by an
//     operator, is pre-empted, or loses its session. If it has left voluntarily,
//     the next leader starts in the same revision, so that observers see a single
//     change. Otherwise it first keeps its place: see "Delays".
//
// # The order of candidates
//
// By default, candidates lead in the order in which they joined. A candidate may set a priority of -1000 to 1000 (default 0).
// Its effective priority is that priority plus one point for each aging interval that it has waited, growing continuously in
// cluster time. The highest effective priority leads next, and the earlier candidate wins a tie. All candidates age at the same
// rate, so two waiting candidates never change order, and newcomers cannot starve a candidate: it is overtaken only by
// candidates that join within (their priority - its priority) intervals after it. The interval is 1 s to 365 days (default one
// minute). An election has a single interval while it is in use. A candidate with a different interval is rejected, because two
// intervals would define no stable order.
//
// Pre-emption happens only if a candidate asks for it. Such a candidate, a challenger, replaces a leader of strictly lower
// requested priority (aging does not count) once the leader has led for its own minimum tenure: 0 to 30 days (default 0). The
// old tenure ends as transferred, from level 8 on with a note that tells it from a transfer. Among several challengers the highest
// requested priority wins, and queue order breaks ties. A candidate that would be pre-empted at the moment of its grant is
// skipped in favour of the challenger; a minimum tenure prevents that.
//
// A candidate whose client has disconnected is set aside: it neither leads nor pre-empts, and is skipped as a designated successor.
// It keeps its place for its return.
//
// A leader that is pre-empted or removed continues to act as leader until it finds out, like the holder of a broken lock.
// A leader that hands over or resigns knows beforehand.
//
// # Delays
//
// The work of a lost leader continues until it is stopped. If a tenure ends other than by resigning or handing over, the election
// therefore has no leader while the old leader keeps its place as a [locks.LostGrant], which includes its lock delay of up to an
// hour. Below level 7, only the lock delay applies. Afterwards, the designated successor (a challenger, or a candidate that an
// operator named) leads if it still waits, and otherwise the first candidate in the queue. As always, a candidate that would be
// pre-empted at once is skipped. A candidate that does not want to wait never causes such a delay by pre-empting.
//
// The end of the tenure is one revision, whose record says when the delay ends, and the start of the next leader is another
// revision. If no candidate waits at the end of the delay, there is no second revision: the record stays unchanged, and its
// delay lies in the past.
//
// # Terms: how an observer knows that it missed no leader
//
// An election's record is written in exactly those revisions that change the leader or the leader's value. The record contains
// the term, which is 1 for the first leader and grows by one with each leader. A record with an unchanged term is a
// proclamation, or says that the leader is gone without a successor. A record with the next term announces the next leader, and
// says how the previous tenure ended. A revision has at most one new leader. So an observer that sees term 8 after term 7 has
// missed no leader, and an observer that sees term 9 has missed exactly one. The observer need not trust the node that delivered
// the records.
//
// An election without a leader keeps its record, which holds the predecessor for the next leader. If the last leader was lost
// (expired, ended, broken), the record stays until there is a new leader. If the last leader left cleanly (it resigned or closed
// its session), the record is deleted once its last change is compacted, unless a delay is running at that moment. Terms then
// restart at 1, and the record gets a new create revision, which distinguishes it from the deleted record. Tokens continue to
// increase.
//
// There is no vote: the cell decides, not the candidates.
//
// The package is pure: no clock, randomness, goroutines or I/O. A rejection is a value, and iteration order is deterministic.
package elections
