package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// passedSteps remembers which steps have passed on a commit, so that the release check can resume. Each step has one file.
type passedSteps struct {
	dir    string // is outside the repository, because .ci/run replaces its copy of the clone in every run
	commit string
	rerun  bool // steps run even if they have passed
}

// passedStep is the content of a step's file.
type passedStep struct {
	Wall, CPU time.Duration
	Flags     []string      // name the tests of a step for root, which depend on how far the ordinary user's step came
	Skips     []skippedTest // determine the tests that root must run
}

// testOverride matches the environment variables that replace the binary, the seeds or the selection of tests.
var testOverride = regexp.MustCompile(`^(CONCH_BINARY|RAPID_\w+)=.|^GOFLAGS=.*-(test\.)?(run=|skip=|list=|overlay=|count=0)`)

// enableResume makes the executor record the steps that pass. Unless rerun is set, it does not repeat those that have passed with
// the same commit, Go version and settings. It fails if the results would say nothing about the commit.
func (e *executor) enableResume(rerun bool) error {
	for _, setting := range os.Environ() {
		if testOverride.MatchString(setting) {
			name, _, _ := strings.Cut(setting, "=")
			return fmt.Errorf("%s changes what is tested: unset it", name)
		}
	}
	commit, err := e.cleanCommit()
	if err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	settings := sha256.Sum256(fmt.Append(nil, runtime.Version(), testSettings(os.Environ())))
	dir := filepath.Join(cache, "conch", "release-check", fmt.Sprintf("%s-%x", commit, settings[:4]))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	e.passed = &passedSteps{dir: dir, commit: commit, rerun: rerun}
	return nil
}

// cleanCommit returns the commit that is checked out, or an error if the files differ from that commit.
func (e *executor) cleanCommit() (string, error) {
	cmd := exec.Command("git", "--no-optional-locks", "status", "--porcelain=v2", "--branch", "--untracked-files=normal")
	cmd.Dir = e.root
	if e.account != nil { // The account's Git settings let root read the account's clone.
		cmd.Env = append(cmd.Environ(), e.account.environment()...)
	}
	status, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git status: %w", err)
	}
	var commit string
	for line := range strings.Lines(string(status)) {
		if !strings.HasPrefix(line, "# ") {
			return "", errors.New("the clone has uncommitted changes: commit or remove them")
		}
		if id, ok := strings.CutPrefix(line, "# branch.oid "); ok {
			commit = strings.TrimSpace(id)
		}
	}
	return commit, nil
}

// earlierResult returns the result of a step that need not run again. A step with a damaged file runs again.
func (e *executor) earlierResult(s step) (r result, found bool) {
	if e.passed == nil || e.passed.rerun || s.prepares {
		return result{}, false
	}
	var p passedStep
	content, err := os.ReadFile(filepath.Join(e.passed.dir, s.name))
	if err != nil || json.Unmarshal(content, &p) != nil {
		return result{}, false
	}
	if !slices.Equal(p.Flags, s.flags) || len(e.forbiddenSkips(s, p.Skips)) > 0 {
		return result{}, false
	}
	return result{step: s, wall: p.Wall, cpu: p.CPU, skips: p.Skips, passedEarlier: true}, true
}

// recordResult remembers that a step has passed, or forgets an earlier pass if the step has failed. It fails if the step may have
// tested other files than those of the commit.
func (e *executor) recordResult(r result) error {
	if e.passed == nil {
		return nil
	}
	file := filepath.Join(e.passed.dir, r.step.name)
	if r.err != nil {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if commit, _ := e.cleanCommit(); commit != e.passed.commit {
		return errors.New("the clone has changed during the run")
	}
	content, err := json.Marshal(passedStep{Wall: r.wall, CPU: r.cpu, Flags: r.step.flags, Skips: r.skips})
	if err != nil {
		return err
	}
	return os.WriteFile(file, content, 0o644)
}
