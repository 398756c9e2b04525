// Package surroundings makes tests independent of where they run: of what a process inherits
// (signals that nohup ignores, the umask, variables of the environment), and of how much else
// the machine has to do.
package surroundings
