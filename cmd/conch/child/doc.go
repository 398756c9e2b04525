// Package child runs a command (CMD) under a lock, and stops it when the lock is lost.
//
// On Linux, it guarantees that the command and all its descendants have exited before Run returns, and that they are killed if
// conch itself is killed with SIGKILL at any moment. A process cannot clean up after its own death, so conch starts a second
// process, the guard:
//
//	conch ── conch __guard ── CMD ── …
//
// The two processes work together as follows:
//
//  1. Run starts the conch binary again as the guard, and connects to it with a socket pair. The guard is a child subreaper, so
//     it adopts every descendant whose parent dies.
//  2. The guard starts CMD, which inherits standard input, output and error, and all other descriptors that conch inherited.
//     CMD does not start if the lock's deadline has passed.
//  3. conch forwards the signals that it receives to CMD's process group. SIGTERM and SIGHUP are followed by SIGCONT, as with
//     timeout(1), service managers and shells. Otherwise a stopped command would not handle the signal, and would keep the lock.
//     A hint is a signal that conch itself originates, for example because others wait for the lock. It goes only to CMD, once
//     CMD handles that signal.
//  4. When the lock is lost, CMD and all its descendants immediately get SIGTERM and SIGCONT. The survivors get SIGKILL after
//     KillAfter, or earlier if the cell would grant the lock to another client before then. The guard also knows the lock's
//     deadline, and takes these steps itself if conch is stopped or too slow. If the guard is stopped or hangs, conch kills it
//     shortly after SIGKILL was due, which kills CMD too. conch never blocks on the guard's socket.
//  5. If the socket is closed, conch has died, and nothing would notice the loss of the lock. The guard then kills all
//     descendants. If that has certainly ended all work, the guard becomes the conch command in its Will, which hands the lock over.
//  6. If the guard is killed, the kernel kills CMD through the parent-death signal. conch is a subreaper too, and kills the
//     processes that it adopts. It spares the guards of other commands, and their processes.
//  7. When CMD exits by itself, the processes that it leaves behind get one second to exit, which the tee in a shell's process
//     substitution needs. They are then stopped as in step 4. Spec.Leftovers can make conch wait for them or leave them running
//     instead.
//  8. After a loss, conch repeatedly reports the processes that it cannot stop, until they have exited. These are processes that
//     it may not signal, processes that are stuck in the kernel, and work that a daemon runs for CMD.
//
// If conch and the guard get SIGKILL at the same instant, CMD dies, but its descendants may survive.
//
// # Many commands
//
// All commands of a machine can lose their locks at once, so the work before SIGKILL must not depend on the number of processes.
// The guard first kills CMD's group, or CMD itself if it shares conch's group. It then finds other descendants by following the lists
// of children in /proc. Only the search for the work of daemons reads the whole process table, after the guard's exit; see scan.go.
//
// # Output
//
// Spec.Output and the copies in Spec can give CMD pipes for its output, which conch copies to its own. If a process that CMD left
// behind still has such a pipe when Run returns, a third process (conch __relay) copies the rest, and exits when the pipe ends.
//
// # Another user
//
// With Spec.User, only CMD gets that user's IDs, environment and directory. conch and the guard stay root, so that they can stop CMD.
//
// # Terminals
//
// With a controlling terminal, the guard and CMD stay in conch's process group, as if the shell had started CMD directly. Keys
// such as Ctrl-C reach CMD and the rest of the job, CMD can prompt on the terminal whatever its standard input is, and the shell
// sees one job. When Ctrl-Z stops CMD, conch stops too, so that the shell notices. conch does not renew the lock while it is
// stopped, and eventually loses it.
//
// Without a terminal, CMD has its own process group, so that one signal reaches all its processes.
//
// # Duplicate signals
//
// A terminal key and the stop of a systemd service reach both conch and CMD. In these two settings the guard has a second child, the
// probe, which shows whether a signal was sent to all processes; see signalprobe.go. The guard forwards such a signal only to the
// processes that have left the job or service. It forwards every other signal to CMD's whole group.
//
// # The portable supervisor
//
// The steps above need Linux. macOS and the BSDs get the portable supervisor, which the build tag portable_supervisor also selects
// on Linux, the only system on which it is tested. It has the same guard and protocol, but tracks only CMD's process group:
//
//   - A process that leaves the group (setsid, setpgid) is neither stopped nor waited for.
//   - There is no parent-death signal. If the guard is killed, conch kills the group. If both are killed, CMD survives.
//   - CMD always has its own group. At a terminal, that group becomes the foreground group when CMD first reads or configures the
//     terminal. conch then repeats Ctrl-Z, and a Ctrl-C that kills CMD, for its own group.
//   - A hint goes to CMD whether or not CMD handles the signal, and the work of daemons is not found.
//   - The guard executes no will.
package child
