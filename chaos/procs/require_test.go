//go:build linux

package procs

import (
	"errors"
	"os"
)

// requireNetwork names the environment variable that makes the test fail if network faults are not possible.
const requireNetwork = "REQUIRE_NETWORK"

// checkNetworkFaults returns why network faults are not possible, or nil.
func checkNetworkFaults() error {
	if os.Geteuid() != 0 {
		return errors.New("only root makes network namespaces")
	}
	return checkNetworkTools()
}
