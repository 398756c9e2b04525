package main

import "strings"

// expectedSkip describes skips that the suites accept.
type expectedSkip struct {
	pkg     string // the directory of the package, or of a parent
	message string // the beginning of the skip message
	reason  string // why a release can ship despite the skip
}

var expectedSkips = []expectedSkip{
	{"bench", "no keys", "the compared system has no key-value store"},
	{"bench", "no elections", "the compared system has no elections"},
	{"bench", "not offered", "the compared system has no sessions or no failover"},
	{"chaos", "TestSkippedOrMissingGoTestIsReportedAsViolation needs a skipped test", "the skip is the input of another test"},
	{"chaos/compat/zookeeper", "does not apply to Conch: ", "the test is from another project's suite, and the message has the reason"},
	{"cmd/conch", "the portable supervisor ", "docs/macos-and-bsd.md states the limit, and the test runs with the supervisor of Linux"},
	{"cmd/conch/e2e", "this measurement needs root and an idle machine", "it measures a figure for the docs"},
	{"coordinator", "it measures, for a minute of real time", "the search faults runs it"},
	{"frontend/conformance", "the API is always enabled", "the test is about APIs that a flag enables"},
	{"packaging/kubetest", "the kubelets need cgroup v1", "most hosts have cgroup v2, and packaging/deploytest still checks the chart"},
}

func (e expectedSkip) matches(s skippedTest) bool {
	return strings.HasPrefix(s.Package+"/", modulePrefix+e.pkg+"/") && strings.HasPrefix(s.Message, e.message)
}
