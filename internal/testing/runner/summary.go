package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/testing/tier"
)

// modulePrefix is left out of package names in the summary.
const modulePrefix = "github.com/conch-lock/conch/"

// printSummary prints the skipped tests, the steps and the failures, and reports whether all steps passed.
func printSummary(out io.Writer, t tier.Tier, results []result, elapsed time.Duration) bool {
	var deferred, unavailable []skippedTest
	for _, r := range results {
		for _, s := range r.skips {
			if strings.HasPrefix(s.reason, tier.CI.SkipPrefix()) || strings.HasPrefix(s.reason, tier.Full.SkipPrefix()) {
				deferred = append(deferred, s)
			} else {
				unavailable = append(unavailable, s)
			}
		}
	}
	printSkips(out, "Skipped, because they belong to a longer tier:", deferred)
	printSkips(out, "Skipped for other reasons:", unavailable)

	var failed []string
	fmt.Fprintf(out, "\n  %-7s %-24s %7s %7s\n", "result", "step", "wall", "CPU")
	for _, r := range results {
		verdict := "ok"
		if r.err != nil {
			verdict = "FAILED"
			failed = append(failed, r.step.name)
		}
		fmt.Fprintf(out, "  %-7s %-24s %5.0f s %5.0f s\n", verdict, r.step.name, r.wall.Seconds(), r.cpu.Seconds())
	}
	for _, r := range results {
		if r.err != nil {
			fmt.Fprintf(out, "\n%s failed (%v).\n", r.step.name, r.err)
			printExcerpts(out, r.failures)
			fmt.Fprintln(out, "To rerun:")
			for _, command := range rerunCommands(r, os.Environ()) {
				fmt.Fprintf(out, "  %s\n", command)
			}
		}
	}

	verdict := "OK"
	if len(failed) > 0 {
		verdict = "FAILED in " + strings.Join(failed, ", ")
	}
	fmt.Fprintf(out, "\n%s: %s after %.0f s; %d tests belong to a longer tier, %d were skipped for other reasons\n",
		t.Command(), verdict, elapsed.Seconds(), len(deferred), len(unavailable))
	return len(failed) == 0
}

// maxExcerpts is how many failed tests of a step the summary quotes.
const maxExcerpts = 5

// printExcerpts repeats the messages of failed tests, because their whole output may be thousands of lines above the summary.
func printExcerpts(out io.Writer, failures []packageFailure) {
	var excerpts []string
	for _, f := range failures {
		excerpts = append(excerpts, f.excerpts...)
	}
	fmt.Fprint(out, strings.Join(excerpts[:min(len(excerpts), maxExcerpts)], ""))
	if more := len(excerpts) - maxExcerpts; more > 0 {
		fmt.Fprintf(out, "  and %d more\n", more)
	}
}

// printSkips prints one line for each package and reason.
func printSkips(out io.Writer, heading string, skips []skippedTest) {
	if len(skips) == 0 {
		return
	}
	groups := map[string][]string{}
	for _, s := range skips {
		key := strings.TrimPrefix(s.pkg, modulePrefix) + "\x00" + s.reason
		groups[key] = append(groups[key], s.test)
	}
	fmt.Fprintf(out, "\n%s\n", heading)
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		pkg, reason, _ := strings.Cut(key, "\x00")
		fmt.Fprintf(out, "  %s %s: %s\n", pkg, strings.Join(groups[key], ", "), reason)
	}
}

// testSetting matches the environment variables that change what a test does. The binary that the runner has built is not
// in the runner's environment, so a rerun builds the current source.
var testSetting = regexp.MustCompile(`^(GOFLAGS|RAPID_\w+|REQUIRE_\w+|TEST_TIER|CONCH_BINARY)=.`)

// rerunCommands returns shell commands, for the root of the repository, that repeat the failures of a step.
func rerunCommands(r result, environ []string) []string {
	settings := slices.DeleteFunc(slices.Clone(environ), func(v string) bool { return !testSetting.MatchString(v) })
	slices.Sort(settings)
	settings = append(settings, r.step.env...)
	format := func(args ...string) string {
		var words []string
		for _, setting := range settings {
			name, value, _ := strings.Cut(setting, "=")
			words = append(words, name+"="+shellQuote(value))
		}
		for _, arg := range args {
			words = append(words, shellQuote(arg))
		}
		if r.step.dir == "" {
			return strings.Join(words, " ")
		}
		return fmt.Sprintf("(cd %s && %s)", shellQuote(r.step.dir), strings.Join(words, " "))
	}

	if len(r.step.packages) == 0 {
		return []string{format(r.step.command...)}
	}
	goTest := slices.Concat([]string{"go", "test"}, r.step.flags, []string{"-count=1"})
	if len(r.failures) == 0 { // The go command itself failed.
		return []string{format(append(goTest, "./...")...)}
	}
	var commands []string
	for _, f := range r.failures {
		args := slices.Clone(goTest)
		if len(f.tests) > 0 {
			args = append(args, "-run", "^("+strings.Join(f.tests, "|")+")$")
		}
		commands = append(commands, format(append(args, f.pkg)...))
	}
	return commands
}

var shellSafe = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

func shellQuote(word string) string {
	if shellSafe.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
