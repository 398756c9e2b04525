package released

import (
	"errors"
	"fmt"
	"go/build"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/testing/testcache"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// allowedChanges lists the only incompatible changes that the comparison accepts: constants whose purpose is to change.
// Each entry is the beginning of a reported line, and must occur.
func (r Release) allowedChanges() []string {
	if machine.Level(r.Level) == machine.Newest {
		return nil
	}
	return []string{
		// Newest is the highest feature level that a binary supports, so each version that opens a level raises it.
		fmt.Sprintf("%s/coordinator/machine: Newest: value changed from %d to ", module, r.Level),
	}
}

// allowsUnexportedField reports whether a change is an accepted first unexported field of a struct. The newest release has every such
// field that can no longer be taken back, so only the comparison with that release counts.
func (r Release) allowsUnexportedField(change string) bool {
	return r != Newest() && strings.HasSuffix(change, ": first unexported field added")
}

// ciModules are the modules whose API is compared in CI. The others need large downloads, and belong to the release tier.
var ciModules = []string{".", "bench", "sdk/gocron"}

// guarantees reports whether a release promises the API of the importable package in a directory. Before version 1.0.0
// only the packages for clients had that promise.
func (r Release) guarantees(dir string) bool {
	top, _, _ := strings.Cut(dir, "/")
	return r.Level >= 4 || top == "sdk" || top == "conchtest"
}

// TestGoAPIIsCompatibleWithReleases checks that code which compiles with the packages of a release also compiles with today's packages.
func TestGoAPIIsCompatibleWithReleases(t *testing.T) {
	t.Parallel()
	tool := buildAPICompare(t)
	root := repositoryRoot(t)
	for _, r := range All {
		t.Run(r.Commit, func(t *testing.T) {
			r.SkipInCIUnlessNewest(t)
			source := r.NeedSource(t)
			modules := importablePackages(t, source, r.guarantees)
			if !slices.Contains(modules["."], "sdk") {
				t.Fatalf("the importable packages of the release are %v, want sdk among them", modules)
			}
			if r.Level >= 4 && len(modules["."]) < 40 {
				t.Fatalf("the root module of the release has %d importable packages, want at least 40: %v", len(modules["."]), modules)
			}
			for _, dir := range slices.Sorted(maps.Keys(modules)) {
				t.Run(path.Join("conch", dir), func(t *testing.T) {
					if !slices.Contains(ciModules, dir) {
						tier.Require(t, tier.Release, "it downloads the dependencies of the module")
					}
					changes := incompatibleChanges(t, tool, source, root, dir, modules[dir])
					if r.Level >= 4 && dir == "." {
						changes = withoutAllowed(t, changes, r.allowedChanges())
					}
					for _, change := range slices.DeleteFunc(changes, r.allowsUnexportedField) {
						t.Errorf("incompatible API change since the release: %s", change)
					}
				})
			}
		})
	}
}

func withoutAllowed(t *testing.T, changes, allowedChanges []string) []string {
	for _, allowed := range allowedChanges {
		i := slices.IndexFunc(changes, func(change string) bool { return strings.HasPrefix(change, allowed) })
		if i < 0 {
			t.Errorf("the API comparison reported the changes %q, want the allowed change %q among them", changes, allowed)
			continue
		}
		changes = slices.Delete(changes, i, i+1)
	}
	return changes
}

// TestGoAPIDiffReportsOnlyBreakingChanges runs the discovery and the comparison of TestGoAPIIsCompatibleWithReleases on two versions of
// a small repository.
func TestGoAPIDiffReportsOnlyBreakingChanges(t *testing.T) {
	t.Parallel()
	tool := buildAPICompare(t)
	const goMod = "module example.com/m\n\ngo 1.26\n"
	old := writeTree(t, map[string]string{
		"go.mod":          goMod,
		"a/a.go":          "package a\nconst Limit = 1\ntype T struct{ Field, Kept int }\nfunc (T) Method() {}\nfunc Removed() {}\nfunc Changed(int) {}\nfunc private() {}",
		"s/s.go":          "package s\ntype Open struct{ A int }\ntype Closed struct{ A, b int }",
		"a/b/b.go":        "package b\nfunc F() {}",
		"m/m.go":          "package m\ntype Moved struct{ Kept, Lost int }\nfunc (*Moved) Method() {}\ntype Former int\nfunc Same(Moved) {}\nfunc Swapped(Moved) {}",
		"u/u.go":          "package u\nimport \"example.com/m/m\"\nfunc Same(m.Former) {}\nfunc Swapped(m.Former) {}",
		"a/internal/i.go": "package internal\nfunc F() {}",
		"chaos/c.go":      "package chaos\nfunc F() {}",
		"cmd/cli/c.go":    "package cli\nfunc F() {}",
		"tool/main.go":    "package main\nfunc F() {}",
		"nested/go.mod":   "module example.com/m/nested\n\ngo 1.26\n",
		"nested/n.go":     "package nested\nfunc F() {}",
	})
	current := writeTree(t, map[string]string{
		"go.mod": goMod,
		"a/a.go": "package a\nconst Limit = 2\ntype T struct{ Kept, Added int }\nfunc Changed(string) {}\nfunc Added() {}",
		"s/s.go": "package s\ntype Open struct{ A, b int }\ntype Closed struct{ A, b, c int }",
		// An alias is compatible, but must not hide other changes.
		"internal/i/i.go": "package i\ntype Moved struct{ Kept int }",
		"m/m.go":          "package m\nimport \"example.com/m/internal/i\"\ntype Moved = i.Moved\ntype Renamed int\ntype Former = Renamed\nfunc Same(Moved) {}\nfunc Swapped(*Moved) {}",
		"u/u.go":          "package u\nimport \"example.com/m/m\"\nfunc Same(m.Renamed) {}\nfunc Swapped(int) {}",
	})
	var got []string
	for dir, packages := range importablePackages(t, old, Newest().guarantees) {
		got = append(got, incompatibleChanges(t, tool, old, current, dir, packages)...)
	}
	slices.Sort(got)
	want := []string{
		"a/b: package removed",
		"example.com/m/a: Changed: changed from func(int) to func(string)",
		"example.com/m/a: Limit: value changed from 1 to 2",
		"example.com/m/a: Removed: removed",
		"example.com/m/a: T.Field: removed",
		"example.com/m/a: T.Method: removed",
		"example.com/m/m: (*Moved).Method: removed",
		"example.com/m/m: Moved.Lost: removed",
		"example.com/m/m: Swapped: changed from func(Moved) to func(*Moved)",
		"example.com/m/s: Open.b: first unexported field added",
		"example.com/m/u: Swapped: changed from func(example.com/m/m.Former) to func(int)",
		"nested: package removed",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the API comparison reported the changes:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func writeTree(t *testing.T, files map[string]string) (root string) {
	root = t.TempDir()
	for name, text := range files {
		file := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// importablePackages returns the directories of the packages outside chaos and cmd that another module can import,
// grouped by the directory of their module. All directories are relative to root.
func importablePackages(t *testing.T, root string, include func(dir string) bool) map[string][]string {
	t.Helper()
	tree, modules := os.DirFS(root), map[string][]string{}
	err := fs.WalkDir(tree, ".", func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			return err
		case dir == "chaos" || dir == "cmd" || entry.Name() == "internal" || entry.Name() == "testdata":
			return fs.SkipDir
		case !include(dir) || !isLibrary(t, filepath.Join(root, dir)):
			return nil
		}
		moduleDir := dir
		for ; moduleDir != "."; moduleDir = path.Dir(moduleDir) {
			if _, err := fs.Stat(tree, path.Join(moduleDir, "go.mod")); err == nil {
				break
			}
		}
		modules[moduleDir] = append(modules[moduleDir], dir)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return modules
}

// isLibrary reports whether a directory exists and has a package that is neither a command nor only tests.
func isLibrary(t *testing.T, dir string) bool {
	t.Helper()
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	p, err := build.ImportDir(dir, 0)
	if _, empty := errors.AsType[*build.NoGoError](err); err != nil && !empty {
		t.Fatalf("reading the Go package in %s: %v", dir, err)
	}
	return len(p.GoFiles) > 0 && !p.IsCommand()
}

// incompatibleChanges compares packages of one module in two source trees, and returns a line for each change that can
// break a caller.
func incompatibleChanges(t *testing.T, tool, oldRoot, newRoot, moduleDir string, packages []string) (changes []string) {
	t.Helper()
	var patterns []string
	for _, dir := range packages {
		if isLibrary(t, filepath.Join(newRoot, dir)) {
			patterns = append(patterns, "./"+strings.TrimPrefix(dir+"/", moduleDir+"/"))
		} else {
			changes = append(changes, dir+": package removed")
		}
	}
	if len(patterns) == 0 {
		return changes
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), tool,
		append([]string{filepath.Join(oldRoot, moduleDir), filepath.Join(newRoot, moduleDir)}, patterns...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("apicompare failed: %v; stderr:\n%s", err, &stderr)
	}
	for line := range strings.Lines(string(out)) {
		changes = append(changes, strings.TrimSpace(line))
	}
	return changes
}

// buildAPICompare builds the comparison tool with the dependencies that tools/go.mod pins.
func buildAPICompare(t *testing.T) (tool string) {
	t.Helper()
	tier.Require(t, tier.CI, "it builds the API comparison tool")
	testcache.Disable()
	tool = filepath.Join(t.TempDir(), "apicompare")
	buildMutex.Lock()
	defer buildMutex.Unlock()
	flags := overlay.Source{Flags: []string{"-modfile=tools/go.mod", "-race=false"}}
	if err := overlay.Build(t.Context(), repositoryRoot(t), "./chaos/released/testdata/apicompare", tool, flags); err != nil {
		t.Fatal(err)
	}
	return tool
}

// buildMutex lets the second test that needs the tool find its packages in the build cache.
var buildMutex sync.Mutex

func repositoryRoot(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}
