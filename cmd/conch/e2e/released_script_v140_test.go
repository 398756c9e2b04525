package e2e

import "syscall"

// useVersion140Features uses what version 1.4.0 added.
func (u *scriptUser) useVersion140Features() {
	u.runCommand("once killed --cron @yearly --attempts 2 --retry-delay 10ms -- sh -c", "kill -KILL $$")
	u.runCommand("jobs ls killed")
	u.runCommand("jobs ls --check killed")
	u.runCommand("jobs pause killed --for 1h --reason test")
	u.runCommand("jobs status killed")
	u.runCommand("jobs resume killed")
	u.runCommand("jobs rm killed --reason test")
	u.runCommand("jobs status killed")

	u.runCommand("elect failing --once -- false")
	u.runCommand("elections show failing")
	u.stopProcess(u.startHolder("elect failing --once"), syscall.SIGTERM)
	u.runCommand("elections history failing")
}
