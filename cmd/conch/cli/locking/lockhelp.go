package locking

const atLeastUsage = "block other clients for at least this long after acquiring, even if CMD exits sooner (at most 1h)"

// commandTerminationHelp is the help text about signals and stopping CMD.
const commandTerminationHelp = `Signals are forwarded to CMD's process group. In a terminal, CMD shares conch's process group, so
Ctrl-C, prompts and pagers work as usual. If the lock is lost, CMD and all its child processes get
SIGTERM immediately, and SIGKILL after --kill-after.

After a loss, conch confirms the stop to the cluster as soon as all processes are gone, and the next
holder starts. Without that confirmation, the cluster waits for the rest of --ttl and then for the lock
delay (--lock-delay), as after the death of the machine. If --lock-delay is shorter than --kill-after
plus 0.5s, conch sends SIGKILL early, so that CMD is gone 0.5s before the lock delay ends. With
--lock-delay 0, failover is fastest, but CMD has no time to clean up.

If conch is killed, a helper process kills CMD and its child processes. On Linux, the next holder then
starts at once, or after --lock-delay if you have set it.

For the cases in which two holders can still overlap, see docs/semantics.md.

Conch cannot stop processes that run as another user (sudo) or under a daemon (docker run,
systemd-run). If the lock is lost, conch reports the processes that it could not stop, until they
exit. If CMD starts a process through a daemon such as Docker, pass all CONCH_ environment variables
to that process, so that conch can find and report it.

Background processes that CMD leaves behind are stopped one second after CMD exits (see --leftovers),
and always if the lock is lost.

--on-contention signals only CMD, once it has a handler and has run for 1s. Without a handler, CMD and
its children get the signal after 10s. Other conch once calls for the same job do not count as waiters.`

// fenceHelp is the help text about --fence.
const fenceHelp = `--fence does this for PostgreSQL; conch fence sql --help shows the setup. Conch advances the fence of
each lock before CMD starts, and passes the token in PGOPTIONS and PGAPPNAME, which most drivers send
without a change (see docs/fencing.md). Conch connects to CONCH_FENCE_URL, or else to DATABASE_URL if
it is a PostgreSQL URL, or else with PGHOST and the other PG variables. If CMD uses a connection
pooler, conch must use it too. If the fence cannot be advanced within a minute, or the lock protects no
table, conch releases the lock and exits with code 126. --wait and --try also limit how long conch
retries an unavailable database. Nested --fence commands must use one cell.`
