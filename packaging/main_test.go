package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestSelectTargetsParsesListAndRejectsUnknownTargets(t *testing.T) {
	for list, want := range map[string]string{
		"": fmt.Sprint(targets), "darwin-arm64, linux-amd64": "[darwin-arm64 linux-amd64]",
		"linux": "there are no packages for \"linux\"", "this,": "no packages for \"\"",
	} {
		some, err := selectTargets(list)
		if got := fmt.Sprint(some, err); !strings.Contains(got, want) {
			t.Errorf("selectTargets(%q) returned the targets %v and the error %v, want the targets or the error to contain %q",
				list, some, err, want)
		}
	}
	if this := (target{runtime.GOOS, runtime.GOARCH}); slices.Contains(targets, this) {
		if some, err := selectTargets("this"); err != nil || !slices.Equal(some, []target{this}) {
			t.Errorf(`selectTargets("this") returned the targets %v, error %v, want only %v and no error`, some, err, this)
		}
	}
}

// A directory has the artifacts of only one run, so that dist/conch_*.deb matches one package.
func TestOutputCleanupRemovesOnlyArtifactsOfPreviousBuild(t *testing.T) {
	out := t.TempDir()
	for _, name := range []string{"conch_1.deb", "mine"} {
		must(t, os.WriteFile(filepath.Join(out, name), nil, 0o600))
	}
	must(t, removeOldArtifacts(out))
	must(t, (&artifacts{out: out, names: []string{"conch_1.deb"}}).writeChecksums())
	must(t, os.WriteFile(filepath.Join(out, "conch_2.deb"), nil, 0o600))
	must(t, removeOldArtifacts(out))
	left, err := filepath.Glob(filepath.Join(out, "*"))
	must(t, err)
	if len(left) != 3 || strings.Contains(fmt.Sprint(left), "conch_1") {
		t.Errorf("the remaining files are %v, want 3 files without conch_1.deb", left)
	}
}
