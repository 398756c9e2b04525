//go:build linux

package e2e

import (
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// signalLogger is a Perl program that appends the name of each signal to the file "heard", and exits after SIGUSR1. Its argument
// selects a variant.
const signalLogger = `
my ($variant, $done) = @ARGV;
setpgrp if $variant eq "own group";
sub logSignal { open my $log, ">>", "heard"; print $log "$_[0]\n" }
$SIG{$_} = sub { $SIG{$_[0]} = "DEFAULT" if $variant eq "one-shot"; logSignal @_ } for qw(HUP INT TERM TSTP);
$SIG{CONT} = sub { open my $continued, ">", "continued" };
$SIG{USR1} = sub { $done = 1 };
open my $ready, ">", "ready";
select undef, undef, undef, 0.02 until $done;
logSignal "end"`

// expectOneSignal checks that signalLogger receives exactly one signal, and ends the program. The final SIGUSR1 takes the same path
// through conch and the guard as a duplicate would, and so arrives later.
func (c *commandCall) expectOneSignal(pids []int, name string) {
	c.t.Helper()
	c.await("the command receives SIG"+name, func() bool { return fileText(c.dir, "heard") != "" })
	signalEach(pids[:1], syscall.SIGUSR1)
	c.awaitDeath(pids)
	if got, want := fileText(c.dir, "heard"), name+"\nend\n"; got != want {
		c.t.Errorf("the command logged %q, want %q", got, want)
	}
}

// signalEvent is something that a user does to stop or suspend a command.
type signalEvent struct {
	name     string
	signal   string
	settings []commandSetting
	cause    func(c *commandCall, pids []int) // pids has conch and its descendants, parents first
}

var signalEvents = []signalEvent{
	{"Ctrl-C", "INT", []commandSetting{atTerminal}, func(c *commandCall, _ []int) { c.typeKeys("\x03") }},
	{"Ctrl-Z", "TSTP", []commandSetting{atTerminal}, func(c *commandCall, _ []int) { c.typeKeys("\x1a") }},
	{"closed window", "HUP", []commandSetting{atTerminal}, func(c *commandCall, _ []int) { must(c.t, c.keyboard.Close()) }},
	{"service stop", "TERM", []commandSetting{inService}, func(_ *commandCall, pids []int) { terminateEach(pids) }},
	// This is also how a container is stopped.
	{"kill by ID", "TERM", nil, func(_ *commandCall, pids []int) { terminateEach(pids[:1]) }},
	{"kill by name", "TERM", nil, func(_ *commandCall, pids []int) {
		terminateEach(slices.DeleteFunc(pids, func(pid int) bool { return processName(pid) != "conch" }))
	}},
	{"kill by executable", "TERM", nil, func(_ *commandCall, pids []int) {
		conch := executableOf(pids[0])
		slices.Reverse(pids) // pidof lists the newest process first.
		terminateEach(slices.DeleteFunc(pids, func(pid int) bool { return executableOf(pid) != conch }))
	}},
}

func terminateEach(pids []int) { signalEach(pids, syscall.SIGTERM) }

func executableOf(pid int) string {
	path, _ := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe")
	return path
}

func TestCommandReceivesExactlyOneSignalInEverySetting(t *testing.T) {
	samples := map[string][]commandSetting{
		"Ctrl-C/own group":           {atTerminal},
		"service stop/wrapped":       {inService},
		"kill by executable/handler": {atTerminal, inService},
		"kill by ID/one-shot":        {asProcess1},
	}
	var cases []commandCase
	for _, event := range signalEvents {
		for _, variant := range []string{"handler", "one-shot", "own group", "wrapped", "nested"} {
			if event.signal == "TSTP" && variant == "wrapped" {
				continue // The shell is suspended, and with it the job; see checkSuspendUnderTimeout.
			}
			if variant == "nested" && (event.name == "kill by name" || event.name == "kill by executable") {
				continue // Each of the two conch commands forwards the signal that it has received.
			}
			name := event.name + "/" + variant
			check := func(_ *testing.T, r *commandRig) { checkOneSignal(r, event, variant) }
			cases = append(cases, commandCase{name: name, settings: event.settings, sample: samples[name], check: check})
		}
	}
	runCommandCases(t, tier.Commands, cases)
}

func checkOneSignal(r *commandRig, event signalEvent, variant string) {
	args := []string{"--"}
	switch variant {
	case "nested":
		args = []string{"--", "conch", "lock", r.name + "-inner", "--"}
	case "wrapped": // The signal kills the shell, and the program outlives it.
		args = []string{"--leftovers=wait", "--", "sh", "-c", `"$@"; exit`, "sh"}
	}
	r.start(append(args, "perl", "-e", signalLogger, variant)...).checkOneSignal(event)
	r.startConch("lock", r.name, "--try", "--", "true").expectExit(0)
}

// checkOneSignal causes the event for a call that runs signalLogger.
func (c *commandCall) checkOneSignal(event signalEvent) {
	c.awaitFile("ready")
	signalEach(c.processes()[:1], syscall.SIGCONT) // The guard forwards signals once it has started the probe.
	c.awaitFile("continued")
	pids := c.processes()
	event.cause(c, slices.Clone(pids))
	c.expectOneSignal(pids, event.signal)
}
