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

func TestChoose(t *testing.T) {
	for list, want := range map[string]string{
		"": fmt.Sprint(targets), "darwin-arm64, linux-amd64": "[darwin-arm64 linux-amd64]",
		"linux": "there are no packages for \"linux\"", "this,": "no packages for \"\"",
	} {
		some, err := selectTargets(list)
		if got := fmt.Sprint(some, err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", list, got, want)
		}
	}
	if this := (target{runtime.GOOS, runtime.GOARCH}); slices.Contains(targets, this) {
		if some, err := selectTargets("this"); err != nil || !slices.Equal(some, []target{this}) {
			t.Errorf("this: %v, %v", some, err)
		}
	}
}

// A folder has the results of one run alone, so that dist/conch_*.deb is one package.
func TestTidy(t *testing.T) {
	out := t.TempDir()
	for _, name := range []string{"conch_1.deb", "mine"} {
		must(t, os.WriteFile(filepath.Join(out, name), nil, 0o600))
	}
	must(t, removeOldArtifacts(out))
	must(t, (&artifacts{out: out, names: []string{"conch_1.deb"}}).writeChecksums())
	must(t, os.WriteFile(filepath.Join(out, "conch_2.deb"), nil, 0o600))
	must(t, removeOldArtifacts(out))
	left, err := filepath.Glob(filepath.Join(out, "*"))
	if err != nil || len(left) != 3 || strings.Contains(fmt.Sprint(left), "conch_1") {
		t.Errorf("left are %v, %v", left, err)
	}
}
