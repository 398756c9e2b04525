package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// outcomeRecorder is a testing.TB that records a skip or a failure without ending the test.
type outcomeRecorder struct {
	testing.TB
	outcome string
}

func (r *outcomeRecorder) Skip(args ...any)  { r.outcome = "skip " + fmt.Sprint(args...) }
func (r *outcomeRecorder) Fatal(args ...any) { r.outcome = "fail " + fmt.Sprint(args...) }

func TestRequireSkipsForMissingProgramAndFailsForUnlistedName(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("CONCH_CHROMIUM", "browser")
	for name, want := range map[string]string{
		"chromium": "",
		"weed":     "skip missing: weed is not installed: micromamba install -c conda-forge seaweedfs=4.18",
		"typo":     `fail unknown program "typo": add it to testkit/programs/programs.txt`,
	} {
		r := &outcomeRecorder{TB: t}
		Require(r, name)
		if r.outcome != want {
			t.Errorf("Require(%q) had the outcome %q, want %q", name, r.outcome, want)
		}
	}
}

func TestRequireFailsForInstalledProgramOfOtherSuite(t *testing.T) {
	t.Setenv("KUBERNETES_PROMETHEUS", t.TempDir())
	const rejection = "fail prometheus-kubernetes is installed only for the suites [kubernetes]: " +
		"call tier.Require first, or add the test's tier in programs.txt"
	for selected, want := range map[string]string{"kubernetes": "", "jobs": rejection, "ci": rejection, "quick": rejection} {
		t.Setenv(tier.Variable, selected)
		r := &outcomeRecorder{TB: t}
		Require(r, "prometheus-kubernetes")
		if r.outcome != want {
			t.Errorf("in the %s tier, Require had the outcome %q, want %q", selected, r.outcome, want)
		}
	}
}

func TestRequireSwitchesOffUpdateChecks(t *testing.T) {
	t.Setenv("CHECKPOINT_DISABLE", "")
	Require(t, "sh")
	if got := os.Getenv("CHECKPOINT_DISABLE"); got != "1" {
		t.Errorf("CHECKPOINT_DISABLE is %q after Require, want 1", got)
	}
}

func TestMalformedListIsRejected(t *testing.T) {
	const valid = "a ci debian b\n"
	if _, err := parseList(valid); err != nil {
		t.Fatalf("the valid list was rejected: %v", err)
	}
	for text, want := range map[string]string{
		"a ci debian": "must have", "a nightly debian b": "unknown tier", "a ci pip b": "unknown source", valid + valid: "listed twice",
	} {
		if _, err := parseList(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseList(%q) returned the error %v, want %q", text, err, want)
		}
	}
}

func TestEveryPackageOutsideDebianIsPinned(t *testing.T) {
	for line := range strings.Lines(list) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") || fields[2] == "debian" {
			continue
		}
		for name := range strings.SplitSeq(fields[3], ",") {
			if !strings.Contains(name, "=") {
				t.Errorf("the package %s has no version in programs.txt, want one", name)
			}
		}
	}
}

func TestInstallerRejectsOtherMajorVersionsOfNodeAndJDK(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the installer is for Linux")
	}
	testcache.Disable() // Only Bash reads the installer.
	Require(t, "bash")
	for versions, want := range map[string]string{
		"v26.1.0 25.0.3": "",
		"v24.9.0 25.0.3": "ci: node has the version 24.9.0, but the tests need 26",
		"v26.1.0 21":     "ci: javac has the version 21, but the tests need 25",
	} {
		const script = `cd ../..; . .ci/programs.sh; node=$0 jdk=$1
			as_tester() { if [ "$1" = node ]; then echo "$node"; else echo "$1 $jdk"; fi; }; check_versions`
		out, err := exec.Command("bash", append([]string{"-c", script}, strings.Fields(versions)...)...).CombinedOutput()
		if (err == nil) != (want == "") || !strings.HasPrefix(string(out), want) {
			t.Errorf("with %s, check_versions printed %q and ended with the error %v, want %q", versions, out, err, want)
		}
	}
}

func TestInstallerAndTestsAgreeOnEveryKindOfPlace(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the installer is for Linux")
	}
	testcache.Disable() // Only Bash reads the installer.
	Require(t, "bash", "python3")
	dir := t.TempDir()
	t.Setenv("PRESENT", dir)
	t.Setenv("ABSENT", "")
	for place, want := range map[string]bool{
		"bash": true, "conch-absent": false,
		"$PRESENT": true, "$ABSENT": false,
		"python:os": true, "python:conch_absent": false,
		dir: true, dir + "/absent": false,
		filepath.Dir(dir) + "/*": true, dir + "/*": false,
	} {
		if got := locate(place) != ""; got != want {
			t.Errorf("locate finds %s: %t, want %t", place, got, want)
		}
		const script = `as_tester() { "$@"; }; . ../../.ci/programs.sh; is_installed "$0"`
		out, err := exec.Command("bash", "-c", script, place).CombinedOutput()
		if got := err == nil; got != want {
			t.Errorf("is_installed finds %s: %t, want %t\n%s", place, got, want, out)
		}
	}
}
