package conch

import (
	"context"
	"debug/buildinfo"
	"os/exec"
	"strings"

	"github.com/conch-lock/conch/testkit/testcache"
)

// describeBuild returns the commit from which a binary was built, and any unusual build settings. named is true if the
// user supplied the binary, and false if the benchmark built the binary from source.
func describeBuild(ctx context.Context, path, source string, named bool) string {
	commit, how := "", ""
	if info, err := buildinfo.ReadFile(path); err == nil {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				commit = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				how += " with changes"
			case s.Key == "-race" && s.Value == "true", s.Key == "-tags" && s.Value != "":
				how += ", built with " + s.Key + "=" + s.Value
			}
		}
	}
	if commit == "" && !named && source != "" { // The build was made without VCS information.
		commit = sourceCommit(ctx, source)
	}
	if commit == "" {
		commit = "unknown"
	}
	text := "commit " + commit + how
	if named {
		text += ", the program " + path
	}
	return text
}

// sourceDir returns the root of Conch's source, or "" outside the benchmark's module.
func sourceDir(ctx context.Context) string {
	testcache.Disable()
	dir, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/conch-lock/conch").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(dir))
}

// sourceCommit returns the commit of the source in dir, or "" if git does not know the commit.
func sourceCommit(ctx context.Context, dir string) string {
	git := func(args ...string) (string, error) {
		out, err := exec.CommandContext(ctx, "git", append([]string{"-C", dir}, args...)...).Output()
		return strings.TrimSpace(string(out)), err
	}
	commit, err := git("rev-parse", "HEAD")
	if err != nil {
		return ""
	}
	if changed, err := git("status", "--porcelain", "--untracked-files=no"); err != nil || changed != "" {
		commit += " with changes"
	}
	return commit
}
