// Package tier says which command runs a test.
//
//	Quick    make test              go test
//	CI       .ci/run                TEST_TIER=ci go test
//	a suite  make suite NAME=jobs   TEST_TIER=jobs go test
//
// A test belongs to the quick tier unless it calls [Require]. The quick tier and CI are the gate, so none of their tests may fail because
// the machine is slow. Every other test belongs to one suite.
//
// The runner finds the tests of a suite in the source. The test function itself must therefore name its suite, unless the suite runs
// the whole package.
package tier

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// Tier is a set of tests with a time budget: the quick tests, those of CI, or a suite.
type Tier string

// The tiers of the gate. CI includes the quick tier.
const (
	Quick Tier = "quick"
	CI    Tier = "ci"
)

// The suites. Each takes at most 15 minutes on two cores, and docs/development/testing.md has its subject.
const (
	Clients            Tier = "clients"
	Java               Tier = "java"
	Frameworks         Tier = "frameworks"
	Rules              Tier = "rules"
	Failover           Tier = "failover"
	BadLeader          Tier = "bad-leader"
	BadFollower        Tier = "bad-follower"
	Commands           Tier = "commands"
	Jobs               Tier = "jobs"
	Nodes              Tier = "nodes"
	Storage            Tier = "storage"
	Cells              Tier = "cells"
	Memory             Tier = "memory"
	Upgrades           Tier = "upgrades"
	Race               Tier = "race"
	RealTime           Tier = "real-time"
	Compat             Tier = "compat"
	ThirdParty         Tier = "third-party"
	SQL                Tier = "sql"
	WebUI              Tier = "web-ui"
	Packaging          Tier = "packaging"
	Containers         Tier = "containers"
	Kubernetes         Tier = "kubernetes"
	KubernetesFaults   Tier = "kubernetes-faults"
	KubernetesUpgrades Tier = "kubernetes-upgrades"
)

// Suites lists all suites.
var Suites = []Tier{
	Clients, Java, Frameworks, Rules, Failover, BadLeader, BadFollower, Commands, Jobs, Nodes, Storage, Cells, Memory, Upgrades,
	Race, RealTime, Compat, ThirdParty, SQL, WebUI, Packaging, Containers, Kubernetes, KubernetesFaults, KubernetesUpgrades,
}

// Variable names the environment variable that selects a tier. The default is the quick tier.
const Variable = "TEST_TIER"

// IsSuite reports whether t is outside the gate.
func (t Tier) IsSuite() bool { return t != Quick && t != CI }

// Command returns the command that runs the tier.
func (t Tier) Command() string {
	switch t {
	case Quick:
		return "make test"
	case CI:
		return ".ci/run"
	}
	return "make suite NAME=" + string(t)
}

// Setting returns the entry of a process's environment that selects the tier.
func (t Tier) Setting() string { return Variable + "=" + string(cmp.Or(t, Quick)) }

// SkipPrefix returns the text with which [Require] begins the skip message for a test of this tier.
func (t Tier) SkipPrefix() string { return "runs in " + t.Command() + ": " }

// Includes reports whether the tests of another tier run when t is selected. A suite includes the gate's tiers, but no other suite.
func (t Tier) Includes(other Tier) bool {
	return other == t || other == Quick || (other == CI && t != Quick)
}

// Parse returns the tier with the given name.
func Parse(name string) (Tier, error) {
	if t := Tier(name); !t.IsSuite() || slices.Contains(Suites, t) {
		return t, nil
	}
	return "", fmt.Errorf("unknown tier %q: must be quick, ci or one of the suites %v", name, Suites)
}

// Selected returns the tier of the running tests.
func Selected() Tier {
	selected, err := Parse(cmp.Or(os.Getenv(Variable), string(Quick)))
	if err != nil { // A misspelled tier must not pass with fewer tests.
		fmt.Fprintf(os.Stderr, "%s: %v\n", Variable, err)
		os.Exit(2)
	}
	return selected
}

// Includes reports whether the running tests include tier t. A test calls Includes to choose the size of its workload.
func Includes(t Tier) bool { return Selected().Includes(t) }

// namedTests maps the name of each test that runs only because -run names it to the tier that the test requires.
var namedTests sync.Map

// Of returns the tier in which a test runs. That is the selected tier, unless [Require] has admitted the top-level test by its name.
func Of(tb testing.TB) Tier {
	topLevel, _, _ := strings.Cut(tb.Name(), "/")
	if required, ok := namedTests.Load(topLevel); ok {
		return required.(Tier)
	}
	return Selected()
}

// Require skips the test unless the running tests include tier t. The reason says what makes the test
// expensive. A top-level test also runs if the -run flag spells out its whole name.
func Require(tb testing.TB, t Tier, reason string) {
	tb.Helper()
	switch {
	case Includes(t):
	case !testenv.IsNamed(tb):
		tb.Skip(t.SkipPrefix() + reason)
	case !Of(tb).Includes(t):
		namedTests.Store(tb.Name(), t)
	}
}
