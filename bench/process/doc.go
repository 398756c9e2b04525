// Package process runs the servers under test, and reads their CPU and memory use. It needs Linux.
//
// No process is left behind: each process is killed by its PID, and the kernel kills it if its parent dies.
package process
