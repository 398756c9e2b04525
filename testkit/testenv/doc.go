// Package testenv makes tests independent of their environment. It resets inherited process state (signals ignored by
// nohup, the umask and environment variables), provides timeouts that no load exhausts, and marks the tests that need root or an
// idle machine.
package testenv
