package main

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// newRepository creates a Git repository with the given files.
func newRepository(t *testing.T, exempt string, files map[string]string) string {
	t.Helper()
	programs.Require(t, "git")
	root := t.TempDir()
	files = maps.Clone(files)
	files[configDir+"/exempt.txt"] = exempt
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if output, err := exec.Command("git", "init", "--quiet", root).CombinedOutput(); err != nil {
		t.Fatalf("git init failed: %v\n%s", err, output)
	}
	return root
}

func TestFindFilesGroupsByLanguageAndSkipsExemptAndIgnoredFiles(t *testing.T) {
	root := newRepository(t, "# A comment.\r\nold.py\r\n", map[string]string{
		"old.py": "", "new.py": "", "a b/tool": "#!/usr/bin/env python3\n", "web.mjs": "", "run": "#!/bin/bash -e\n", "lib.sh": "",
		"notes.md": "# sh \n", "fish": "#!/usr/bin/fish\n", ".gitignore": "ignored.js\n", "ignored.js": "",
	})
	files, err := findFiles(root)
	if err != nil {
		t.Fatal(err)
	}
	for lang, want := range map[language][]string{python: {"a b/tool", "new.py"}, javaScript: {"web.mjs"}, shell: {"lib.sh", "run"}} {
		if !slices.Equal(files[lang], want) {
			t.Errorf("findFiles returned %q for language %v, want %q", files[lang], lang, want)
		}
	}
}

func TestExemptionForMissingFileIsAnError(t *testing.T) {
	if _, err := findFiles(newRepository(t, "moved.py\n", map[string]string{})); err == nil || !strings.Contains(err.Error(), "moved.py") {
		t.Errorf("findFiles with a missing exempt file returned the error %v, want an error that names moved.py", err)
	}
}

func TestJavaScriptThatOxlintIgnoresIsAnError(t *testing.T) {
	for _, file := range []string{"script", "lib.min.js"} {
		_, err := findFiles(newRepository(t, "", map[string]string{file: "#!/usr/bin/env node\n"}))
		if err == nil || !strings.Contains(err.Error(), "ignore "+file) {
			t.Errorf("findFiles returned the error %v, want an error that contains %q", err, "ignore "+file)
		}
	}
}

// TestLintersAcceptGoodAndRejectBadFiles shows that each linter, with the repository's settings, accepts good files and rejects bad files.
func TestLintersAcceptGoodAndRejectBadFiles(t *testing.T) {
	tier.Require(t, tier.CI, "it needs ruff, mypy, oxlint and shellcheck")
	testcache.Disable() // Child processes read the settings.
	repository, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	const untyped = "def double(n):\n    return 2 * n\n"
	good := map[string]string{
		"old.py":      "import os\n" + untyped,
		"main.py":     "import old\n\n\ndef quadruple(n: int) -> int:\n    return 2 * int(old.double(n))\n",
		"b/main.py":   "LIMIT = 1\n",
		"test_new.py": untyped,
		"good.mjs":    "console.log(process.argv, document.title);\n",
		"good.sh":     "#!/bin/sh\necho \"$1\"\n",
	}
	bad := map[string]map[string]string{
		"ruff": {
			"test_unused.py":     "import os\n",
			"test_old_syntax.py": "from typing import Optional\n\nLIMIT: Optional[int] = None\n",
			"test_future.py":     "from __future__ import annotations\n",
		},
		"mypy":       {"untyped.py": untyped},
		"oxlint":     {"undefined.test.mjs": "console.log(misspelled);\n"},
		"shellcheck": {"testdata/run": "#!/bin/sh\nrm $1\n"},
	}
	for _, l := range configuredLinters(repository) {
		t.Run(l.name(), func(t *testing.T) {
			if !strings.Contains(l.command[0], "node_modules") {
				programs.Require(t, l.name())
			} else if _, err := os.Stat(l.command[0]); err != nil {
				testenv.SkipMissing(t, "%s is not installed: %s", l.name(), l.install)
			}
			var output bytes.Buffer
			if err := lintRepository(newRepository(t, "old.py\n", good), []linter{l}, &output); err != nil {
				t.Errorf("the linter rejected the good files: %v\n%s", err, &output)
			}
			for file := range bad[l.name()] {
				output.Reset()
				err := lintRepository(newRepository(t, "", bad[l.name()]), []linter{l}, &output)
				if err == nil || !strings.Contains(output.String(), file) {
					t.Errorf("linting the bad file returned the error %v, want an error and output that names %s:\n%s", err, file, &output)
				}
			}
		})
	}
}
