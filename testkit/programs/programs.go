// Package programs finds the external programs and libraries that tests need. The file programs.txt lists all of them, and
// .ci/run installs from the same file. To use a new program in a test, add a line there and call [Require] or [Path].
package programs

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

//go:embed programs.txt
var list string

// ErrMissing reports that a listed program is not installed.
var ErrMissing = errors.New("not installed")

// Require skips the test with [testenv.SkipMissing] if a program is not installed. It fails the test if a name is not listed for the
// test's tier, even if the program is installed, because the test would fail on a new machine.
// Require also adds [Env] to the environment of this process.
func Require(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		Path(t, name)
	}
}

// Path requires a program as [Require] does, and returns its path. The path of a Python module is an interpreter that can import it.
func Path(t testing.TB, name string) string {
	t.Helper()
	path, err := find(name, tier.Of(t))
	if errors.Is(err, ErrMissing) {
		testenv.SkipMissing(t, "%v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	for _, setting := range Env() {
		variable, value, _ := strings.Cut(setting, "=")
		_ = os.Setenv(variable, value) // Parallel tests cannot call t.Setenv.
	}
	return path
}

// Find returns the path of a program to a caller that has no test to skip. If the program is not installed, the error wraps
// [ErrMissing] and names the package to install.
func Find(name string) (string, error) { return find(name, tier.Selected()) }

// find returns the path of a program for a test of the given tier. The quick tier installs nothing, and may use the programs of CI.
func find(name string, testTier tier.Tier) (string, error) {
	entries, err := parseList(list)
	if err != nil {
		return "", err
	}
	e, ok := entries[name]
	if !ok {
		return "", fmt.Errorf("unknown program %q: add it to testkit/programs/programs.txt", name)
	}
	if !slices.Contains(e.tiers, tier.CI) && !slices.Contains(e.tiers, testTier) {
		return "", fmt.Errorf("%s is installed only for the suites %v: call tier.Require first, or add the test's tier in programs.txt",
			name, e.tiers)
	}
	for _, place := range e.places {
		if path := locate(place); path != "" {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is %w: %s", name, ErrMissing, e.remedy)
}

// Env returns the environment variables that switch off the telemetry and update checks of the listed programs. A test needs Env
// only if its child process does not inherit the environment. SeaweedFS and Traefik have no such variable, so their tests pass flags.
func Env() []string {
	return []string{
		"DO_NOT_TRACK=1",
		"CHECKPOINT_DISABLE=1", // Consul, Vault and Terraform
		"MINIO_UPDATE=off",
		"MINIO_CALLHOME_ENABLE=off",
		"PIP_DISABLE_PIP_VERSION_CHECK=1",
		"npm_config_update_notifier=false",
		"npm_config_audit=false",
	}
}

// An entry is one line of the list.
type entry struct {
	tiers  []tier.Tier // CI, or the suites for which .ci/run installs the program
	remedy string      // how to install the program
	places []string    // where to look for the program
}

func parseList(text string) (map[string]entry, error) {
	installers := map[string]string{
		"debian": "apt-get install",
		"conda":  "micromamba install -c conda-forge",
		"pypi":   "pip install",
	}
	entries := map[string]entry{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) < 4 {
			return nil, fmt.Errorf("programs.txt: %q must have a name, a tier, a source and packages", line)
		}
		name, source, packages, places := fields[0], fields[2], fields[3], fields[4:]
		var tiers []tier.Tier
		for pattern := range strings.SplitSeq(fields[1], ",") {
			matches := slices.DeleteFunc(append([]tier.Tier{tier.CI}, tier.Suites...), func(t tier.Tier) bool {
				isMatch, _ := filepath.Match(pattern, string(t)) // A malformed pattern matches nothing.
				return !isMatch
			})
			if len(matches) == 0 {
				return nil, fmt.Errorf("programs.txt: %s has the unknown tier %q", name, pattern)
			}
			tiers = append(tiers, matches...)
		}
		if installers[source] == "" {
			return nil, fmt.Errorf("programs.txt: %s has the unknown source %q", name, source)
		}
		if _, ok := entries[name]; ok {
			return nil, fmt.Errorf("programs.txt: %s is listed twice", name)
		}
		if len(places) == 0 {
			places = []string{name}
		}
		remedy := installers[source] + " " + strings.ReplaceAll(packages, ",", " ")
		entries[name] = entry{tiers: tiers, remedy: remedy, places: places}
	}
	return entries, nil
}

// locate returns the path of what is at a place, or "" if nothing is there. The function is_installed in .ci/programs.sh must agree.
func locate(place string) string {
	if variable, ok := strings.CutPrefix(place, "$"); ok {
		return os.Getenv(variable)
	}
	if module, ok := strings.CutPrefix(place, "python:"); ok {
		for _, python := range []string{"python3", "/usr/bin/python3"} {
			if cmd := exec.Command(python, "-I", "-c", "import "+module); cmd.Run() == nil {
				return cmd.Path
			}
		}
		return ""
	}
	if strings.HasPrefix(place, "/") {
		if matches, _ := filepath.Glob(place); len(matches) > 0 {
			return matches[len(matches)-1] // The last match is the newest version.
		}
		return ""
	}
	for _, dir := range []string{"", "/usr/sbin/", "/sbin/"} {
		if path, err := exec.LookPath(dir + place); err == nil {
			return path
		}
	}
	return ""
}
