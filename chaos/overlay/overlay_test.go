package overlay

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestBuild checks that replacements apply in order for one build, and that a missing text is an error.
func TestBuild(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module hello\n\ngo 1.26\n", "main.go": "package main\n\nfunc main() { println(greeting) }\n",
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
		t.Errorf("it says %q, %v", output, err)
	}
	flags, err := Flags(root, t.TempDir(), greeting("morning", "night"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", slices.Concat([]string{"run"}, flags, []string{"."})...)
	cmd.Dir = root
	if output, err := cmd.CombinedOutput(); err != nil || string(output) != "added true 7\ngood night\n" {
		t.Errorf("with the flags alone it says %q, %v", output, err)
	}
	for what, c := range map[string]struct {
		source Source
		says   string
	}{
		"a text that is not there": {greeting("evening", "night"), "is not in it"},
		"a file that is not there": {Source{Module: map[string]File{"none.go": {}}}, "no such file"},
		"no Go":                    {greeting("morning\"", ""), "build ."},
	} {
		if err := Build(t.Context(), root, ".", program, c.source); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if b, err := os.ReadFile(filepath.Join(root, "greeting.go")); err != nil || !strings.Contains(string(b), "morning") {
		t.Errorf("the source itself has changed: %q, %v", b, err)
	}
}

// TestFailingSync checks that the replacements of FailingSync match the current source.
func TestFailingSync(t *testing.T) {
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
