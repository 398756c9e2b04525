// Package check finds violations of Conch's guarantees in recorded histories.
//
// A [History] contains the clients' requests and responses, the events that watchers and observers received, and the audit,
// which is the cell's own record of every revision. This package imports nothing from Conch, so that a bug in Conch cannot also
// be a bug in the checker.
//
// [Checkers] lists one checker for each guarantee about responses. The checkers compare each response with the audit at the
// response's revision: every acknowledged change must be in the audit, and every change in the audit must have been requested.
// The real-time checker verifies that revisions agree with the order of events. Checking takes O(n log n) time.
//
// Properties of the audit itself, such as queue order, are checked by package sim, which sees every claim, including claims
// without a response.
//
// Each checker counts the cases that it examined ([RunAll]), because a history without such cases proves nothing.
//
// A recorder must follow these rules:
//
//  1. Use one clock. Read Invoke before a call, and Return after the call.
//  2. Keep an operation without a response in the history, with the outcome Unknown and Return set to Forever.
//     This includes the pending operations of a killed client. Otherwise a correct history looks broken.
//  3. Write only unique values to keys. A value names its writer and attempt.
//
// Each checker is tested with a correct history, and with histories that violate its guarantee.
package check
