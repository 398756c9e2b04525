// Package jobs implements conch jobs, whose subcommands inspect and control the jobs of conch cron and conch once from any machine.
package jobs
