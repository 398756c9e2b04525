package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestBuildAppliesTextReplacementsWithoutChangingSourceFiles checks that replacements apply in order for one build, and that a missing text
// is an error.
func TestBuildAppliesTextReplacementsWithoutChangingSourceFiles(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module hello\n\ngo 1.27\n", "main.go": "package main\n\nfunc main() { println(greeting) }\n",
		"greeting.go": "package main\n\nconst greeting = \"good morning\"\n",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	program := filepath.Join(t.TempDir(), "hello")
	greeting := func(from, to string) Source {
		return Source{
			Module: map[string]File{"greeting.go": {Replacements: []Replacement{{from, to}}, Append: "\nconst late = true\n"}},
			Added: map[string]string{
				"added.go":        "package main\n\nimport \"hello/far/away\"\n\nfunc init() { println(\"added\", late, away.Far) }\n",
				"far/away/far.go": "package away\n\nconst Far = 7\n",
			},
		}
	}
	if err := Build(t.Context(), root, ".", program, greeting("morning", "night")); err != nil {
		t.Fatal(err)
	}
	if output, err := exec.Command(program).CombinedOutput(); err != nil || string(output) != "added true 7\ngood night\n" {
		t.Errorf("the built program printed %q and returned the error %v, want %q and no error", output, err, "added true 7\ngood night\n")
	}
	flags, err := Flags(root, t.TempDir(), greeting("morning", "night"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", slices.Concat([]string{"run"}, flags, []string{"."})...)
	cmd.Dir = root
	if output, err := cmd.CombinedOutput(); err != nil || string(output) != "added true 7\ngood night\n" {
		t.Errorf("go run with the overlay flags printed %q and returned the error %v, want %q and no error",
			output, err, "added true 7\ngood night\n")
	}
	for what, c := range map[string]struct {
		source Source
		says   string
	}{
		"a missing text":  {greeting("evening", "night"), "is not in it"},
		"a missing file":  {Source{Module: map[string]File{"none.go": {}}}, "no such file"},
		"invalid Go code": {greeting("morning\"", ""), "build ."},
	} {
		if err := Build(t.Context(), root, ".", program, c.source); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: Build returned %v, want an error with %q", what, err, c.says)
		}
	}
	if b, err := os.ReadFile(filepath.Join(root, "greeting.go")); err != nil || !strings.Contains(string(b), "morning") {
		t.Errorf("reading the source file after the builds returned %q and the error %v, want the original %q in it and no error",
			b, err, "morning")
	}
}

// TestFsyncFaultInjectionPatchAppliesToCurrentSource checks that the replacements of FailingSync match the current source.
func TestFsyncFaultInjectionPatchAppliesToCurrentSource(t *testing.T) {
	root, err := Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range FailingSync().Module {
		if _, err := f.applyTo(filepath.Join(root, name)); err != nil {
			t.Error(err)
		}
	}
}
