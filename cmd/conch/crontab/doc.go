// Package crontab reads the file of conch cron, and decides when to call its jobs.
//
// The file is a user's crontab in which a comment names each job, and may add flags of conch once:
//
//	CRON_TZ=Europe/Berlin
//	# conch: backup --attempts 3
//	30 2 * * 1-5  /srv/backup.sh
//
// The names connect the replicas. A line cannot identify itself across edits, so lines may lack names only in a named crontab.
//
// [Parse] reads a line as Debian's cron does. It rejects a line that a shell would run in an unintended way, and marks a job that this
// machine cannot run as written; see [Unsupported].
//
// A directory has the format of /etc/cron.d, with a user column in each line; see [ListDirectory].
//
// # Scheduling
//
// The [Scheduler] decides only when to try, and guarantees nothing across replicas. Each call is a conch once process, whose lock and
// fenced write decide who runs the command. Each job has a worker, which takes these steps after a load, a due time or its own call:
//
//  1. It waits for a random part of a second, and for its turn among the jobs that share its connection.
//  2. It reads the job's record. After a load or a due time, it declares the job's schedule there if the record has another.
//  3. It continues only if the job is not paused, and one of these cases applies. Due: this replica saw the due time pass, and the
//     period has no run. Catch-up: the due time is within its grace time, and the record shows that the job was installed for it.
//     Retry: the line asks for retries, attempts are left, and the backoff has passed.
//  4. While another call runs the job, it checks that call's fencing token every second, and then returns to step 2.
//  5. It starts a call, which makes one attempt. A changed line ends the call if it still waits, but never stops its command.
//     If the call ends without starting the command, the worker backs off and returns to step 2, until the grace time has passed.
//
// Between due times, the reconciler visits the records for monitoring. It reports a rejected file and unsupported settings, replaces the
// schedule of a replica that has left, and records how a lost run ended.
//
// The [Roster] lists the replica and its jobs in keys of a session, so that monitoring notices missing replicas and different lines.
// It also watches the other replicas, and has the reconciler note whether a job needs one replica or two; see [jobrecord.UpdateNeed].
//
// The workers report their failures to the replica's health. A denied job is not listed, and the first allowed job gets a warning. The
// notifier mails MAILTO when a failure first costs a due time. If every job is denied before any was allowed, the scheduler returns.
//
// # Named crontabs
//
// With --crontab-name, a line runs no more often than under one machine's cron whose crontab is replaced once during a deploy. [NameJobs]
// derives the missing names, but that guarantee does not depend on them:
//
//  1. The replicas queue for the crontab's lock, and only its holder has workers (standby.go). A call records its run only while its
//     replica is the holder. A replica without jobs leaves the queue.
//  2. The holder starts no run before its due time on the cluster's clock. It runs a due time from before its term only if the job's
//     record shows that the job was installed for it (term.go).
//  3. After a takeover or an edit, the holder pairs the new names with the vanished records (pairing.go), and declares them. It then
//     deletes each vanished record under its job's lock, and passes its history to a unique match (sweeper.go). A new job waits only
//     for its own matches.
//  4. A line that uses flock waits for the runs of earlier holders that may hold its file on another machine (flockwait.go).
//
// A file means what it means to cron. differences.go has the notes of conch cron --check about the exceptions.
//
// # Requests
//
// conch jobs run and the web UI ask for a run by holding the job's lock for a moment; see [run.JobRequest]. A replica watches the lock of
// each job whose line has --allow-run, and reads the lock's history whenever that watch starts. For a request, the worker takes a slot
// and starts a manual call of its current line. That call only tries the lock, and checks the request again under the lock. While the
// lock is held by others, the worker repeats the call every second, until the record shows a later run or the request has expired.
//
// After a failure, a replica that has had an attempt lets the others go first, as it does before a retry. Unlike before a retry, it
// does not wait until a busy replica has a free slot, because the request would expire meanwhile.
package crontab
