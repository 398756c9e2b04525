// Package crontab reads the file of conch cron, and decides when to call its jobs.
//
// The file is a user's crontab in which a comment names each job, and may add flags of conch once:
//
//	CRON_TZ=Europe/Berlin
//	# conch: backup --attempts 3
//	30 2 * * 1-5  /srv/backup.sh
//
// Names are required because they connect the replicas. A name derived from the command would join two applications that run
// the same command, and every edit of a command would leave a job behind that is late for ever.
//
// [Parse] rejects every line that cron implementations read differently, or that a shell would run in an unintended way. A
// [Planner] turns the passing time into calls. It guarantees nothing across replicas: each call is a conch once process, which
// runs the command only if no other call has done so.
package crontab
