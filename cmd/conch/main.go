// Conch is a distributed lock service: its server and its command line.
package main

import (
	"os"
	_ "time/tzdata" // embed the time zone database, so that conch once works in containers without one

	"github.com/conch-lock/conch/cmd/conch/cli"
)

func main() {
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "dev") {
		raiseTimerSlack()
	}
	os.Exit(cli.New().Run(os.Args[1:]))
}
