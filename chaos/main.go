// Command chaos injects faults into Conch and checks that its guarantees hold.
//
//	go run ./chaos                    lists the subcommands
//	go run ./chaos sim -h             lists the flags of a subcommand
//
// All subcommands share these flags:
//
//	-seed    the seed to run, or the first of several seeds
//	-for     how long to run, in real time
//	-report  a file for the JSON report
//	-dir     a directory for logs and data, which is kept after the run
//
// The exit code is 0 if no violation was found, 1 if a guarantee was violated or the run covered too little, and 2 if the run
// could not be carried out.
package main

import (
	"fmt"
	"io"
	"os"

	"github.com/conch-lock/conch/chaos/planted"
	"github.com/conch-lock/conch/chaos/procs"
)

// subcommand is one subcommand of chaos. Its run function parses the flags and returns the exit code.
type subcommand struct {
	name, summary string
	run           func(args []string) int
}

var subcommands = []subcommand{
	{"sim", "deterministic simulation of a cluster in virtual time", runSimulation},
	{"procs", "real processes with kills, pauses, partitions and power cuts", procs.Command},
	{"failover", "kill leaders of servers that run with the race detector", runFailover},
	{"overload", "abusive clients, and the cluster's recovery time", runOverload},
	{"crashes", "a power cut before each disk operation of a node", runCrashes},
	{"fuzz", "malformed input to every decoder", runFuzz},
	{"planted", "check that the tests find each planted bug", planted.Command},
	{"all", "everything except the planted bugs, with one report", runAllLayers},
}

func main() {
	if len(os.Args) > 1 {
		for _, k := range subcommands {
			if k.name == os.Args[1] {
				os.Exit(k.run(os.Args[2:]))
			}
		}
		fmt.Fprintf(os.Stderr, "chaos: unknown command %q\n", os.Args[1])
	}
	printUsage(os.Stderr)
	os.Exit(2)
}

func printUsage(w io.Writer) {
	fmt.Fprint(w, "usage: go run ./chaos COMMAND [flags]\n\n")
	for _, k := range subcommands {
		fmt.Fprintf(w, "  %-10s %s\n", k.name, k.summary)
	}
	fmt.Fprint(w, "\ngo run ./chaos COMMAND -h lists the flags\n")
}
