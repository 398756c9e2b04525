// Package jobs implements the commands for periodic jobs: conch once and conch cron, which run them, and conch jobs, whose subcommands
// inspect and control them from any machine.
package jobs
