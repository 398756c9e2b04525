package tier

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const childVariable = "TIER_TEST_CHILD"

// TestRequireSkipsTestsOfOtherTiers runs itself in a child process, where it has a subtest for each tier.
func TestRequireSkipsTestsOfOtherTiers(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		for _, in := range []Tier{Quick, CI, Jobs, Nodes} {
			t.Run(string(in), func(t *testing.T) { Require(t, in, "it is a sample") })
		}
		return
	}
	passed := regexp.MustCompile(`--- PASS: TestRequireSkipsTestsOfOtherTiers/(\w+)`)
	for _, c := range []struct{ args, tier, want string }{
		{"-test.run=Require", "", "quick"},
		{"-test.run=Require", "ci", "quick ci"},
		{"-test.run=Require", "jobs", "quick ci jobs"},
		{"-test.run=Require", "nodes", "quick ci nodes"},
		{"-test.run=^TestRequireSkipsTestsOfOtherTiers$", "", "quick"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], append(strings.Fields(c.args), "-test.v")...)
		cmd.Env = append(os.Environ(), childVariable+"=1", Variable+"="+c.tier)
		output, err := cmd.CombinedOutput()
		var ran []string
		for _, match := range passed.FindAllSubmatch(output, -1) {
			ran = append(ran, string(match[1]))
		}
		if got := strings.Join(ran, " "); err != nil || got != c.want {
			t.Errorf("%s=%s %s ran the tiers %q with the error %v, want %q and no error:\n%s",
				Variable, c.tier, c.args, got, err, c.want, output)
		}
	}
}

// TestNamedTestRunsInItsOwnTier runs itself by name in a child process of the quick tier.
func TestNamedTestRunsInItsOwnTier(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		Require(t, Jobs, "it is a sample")
		t.Run("subtest", func(t *testing.T) { t.Log("runs in the tier", Of(t)) })
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run="+t.Name(), "-test.v")
	cmd.Env = append(os.Environ(), childVariable+"=1", Quick.Setting())
	const want = "runs in the tier jobs"
	if output, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(output), want) {
		t.Errorf("the test ended with the error %v and the output %q, want %q", err, output, want)
	}
}

func TestMisspelledTierFailsTheRun(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=Require")
	cmd.Env = append(os.Environ(), childVariable+"=1", Variable+"=nightly")
	const want = `TEST_TIER: unknown tier "nightly": must be quick, ci or one of the suites [clients `
	if output, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(output), want) {
		t.Errorf("the tests ended with the error %v and the output %q, want a failure with %q", err, output, want)
	}
}
