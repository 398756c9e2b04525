// Package cron parses cron expressions, and computes the same due times as Debian's cron. Cron libraries differ from it in the day
// fields and in daylight saving time, and a job must agree with the cron that starts it.
//
// An expression has five fields: minute, hour, day of month, month and day of week. A date must match either of the two day fields,
// or both if one of them starts with an asterisk.
//
// If the minute or the hour starts with an asterisk, the job is due whenever the wall clock shows a matching time. Other jobs have
// fixed times: a time that daylight saving time skips is due at the end of the gap, and a repeated time is due only the first time.
//
// There are two deliberate differences from cron. Several fixed times in one gap are one due time, whereas cron starts the job once
// for each. And [Parse] rejects the expressions that cron accepts but never runs or misreads.
package cron
