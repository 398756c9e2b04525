// Package jobrecord defines the record of a periodic job, which is stored as JSON in the key once/NAME, and the rules for periods,
// pauses and missed runs. [Plan] decides for the callers of every language whether a run is due, and the comment of package sdk/once
// explains its rules. Servers read the record for metrics, warnings and the web UI. A record is untrusted input: limits.go limits its
// size before it is decoded, and every count of periods has a limit.
//
// Besides its runs and its pause, a record may have a declaration (declare.go), with which conch cron announces a schedule before the
// schedule's first run. A run may have the failure that it has replaced (replaced.go). Both fields are optional, so neither decides
// whether a call may run the job. The notes (notes.go), the cause of a run's end (cause.go) and the trigger of a manual run (manual.go)
// are optional too, as are the earlier runs of a period (earlier.go). A writer keeps the fields that it does not know (unknownfields.go).
//
// The live replicas of conch cron are not in the record, but in keys of their sessions (listing.go).
//
// sdk/once exports the types of this package as aliases, so their methods are public API. Operations for Conch's own use are
// functions instead.
package jobrecord
