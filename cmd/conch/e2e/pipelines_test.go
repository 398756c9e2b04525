//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// pipelineStep is a step of the GitHub example in docs/pipelines.md, or a job of the GitLab example.
type pipelineStep struct{ script, condition, tag string }

// pipelineSteps returns the steps of the example below a heading. start matches the beginning of a step.
func pipelineSteps(t *testing.T, heading, start string) (steps []pipelineStep) {
	page, err := os.ReadFile(filepath.Join(repository, "docs/pipelines.md"))
	must(t, err)
	example := regexp.MustCompile("(?s)## " + heading + ".*?```text\n(.*?)```").FindSubmatch(page)[1]
	field := func(text, pattern string) string {
		if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
			return strings.Join(m[1:], "")
		}
		return ""
	}
	for _, text := range regexp.MustCompile(start).Split(string(example), -1) {
		if script := field(text, `(?:run|script): (?:\|\n((?: +(?:\w+=|echo ).*\n)+)|(.*))`); script != "" {
			steps = append(steps, pipelineStep{script, field(text, `if: (.*)`), field(text, `tags: \[(.*)\]`)})
		}
	}
	if len(steps) < 3 {
		t.Fatalf("the example for %s has the steps %q, want at least 3 steps", heading, steps)
	}
	return steps
}

// pipelineRun imitates a CI runner for one run. The runner starts a new shell for each step, and passes variables through
// a file.
type pipelineRun struct {
	t   *testing.T
	dir string
	env []string
}

// newPipelineRun prepares a run whose deploy.sh is the given script. The script finds the resource in $RESOURCE.
func newPipelineRun(r *locksRunner, t *testing.T, resource, deploy string) *pipelineRun {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "migrate.sh"), []byte("#!/bin/sh\n"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "deploy.sh"), []byte("#!/bin/sh\n"+deploy+"\n"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "lock.env"), nil, 0o600))
	return &pipelineRun{t, dir, []string{
		pathWithConch(t), "CONCH_ENDPOINTS=" + strings.Join(r.cluster.Endpoints(), ","), "RESOURCE=" + resource, "GITHUB_ENV=lock.env",
		"GITHUB_SERVER_URL=https://ci.example", "GITHUB_REPOSITORY=team/app", "GITHUB_RUN_ID=7",
	}}
}

func (p *pipelineRun) stepCommand(step pipelineStep) *exec.Cmd {
	cmd := exec.CommandContext(timeoutContext(p.t, testenv.Timeout), "sh", "-eac", ". ./lock.env\n"+step.script+"\n:")
	cmd.Dir, cmd.Env = p.dir, p.env
	return cmd
}

func (p *pipelineRun) runStep(step pipelineStep) {
	if out, err := p.stepCommand(step).CombinedOutput(); err != nil {
		p.t.Errorf("the step %q failed: %v: %s", step.script, err, out)
	}
}

// TestGitHubExampleReleasesLockUnlessCancelledMidDeploy checks that a run releases the lock at its end, but not when it is cancelled
// while deploy.sh works.
func TestGitHubExampleReleasesLockUnlessCancelledMidDeploy(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster for one example")
	requireShell(t)
	t.Parallel()
	r, steps := newLocksRunner(t), pipelineSteps(t, "GitHub Actions", `(?m)^ +- `)
	complete := newPipelineRun(r, t, "", `conch token check deploy "$LOCK_TOKEN"`)
	for _, step := range steps {
		complete.runStep(step)
	}

	resource := filepath.Join(t.TempDir(), "resource")
	cancelled, isCancelled := newPipelineRun(r, t, resource, `touch "$RESOURCE"; exec sleep 600`), false
	for _, step := range steps {
		switch {
		case strings.Contains(step.script, "deploy.sh"):
			shell := cancelled.stepCommand(step)
			shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			must(t, shell.Start())
			defer syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) // The runner ends a step's children only with the job.
			waitForSuccess(t, "the deployment", func() error { return errorOfStat(resource) })
			must(t, shell.Process.Kill())
			_ = shell.Wait()
			isCancelled = true
		case !isCancelled || strings.Contains(step.condition, "always()") ||
			regexp.MustCompile(`(^|[^!])cancelled\(`).MatchString(step.condition):
			cancelled.runStep(step)
		}
	}
	r.runCommand(75, "acquire deploy --try")
	info, err := r.client.ShowLock(timeoutContext(t, testenv.Timeout), "deploy")
	must(t, err)
	if got := info.Holders[0].Labels["run"]; got != "https://ci.example/team/app/actions/runs/7" {
		t.Errorf("the holder's label \"run\" is %q, want https://ci.example/team/app/actions/runs/7", got)
	}
}

func errorOfStat(path string) error {
	_, err := os.Stat(path)
	return err
}

// TestGitLabExampleDeploysCompetingPipelinesOneAfterTheOther runs two pipelines on runners with one slot each. The second lock job starts
// before the first deployment.
func TestGitLabExampleDeploysCompetingPipelinesOneAfterTheOther(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster for one example")
	requireShell(t)
	t.Parallel()
	r, jobs := newLocksRunner(t), pipelineSteps(t, "GitLab CI", `(?m)^\w+:\n`)
	slots := map[string]*sync.Mutex{}
	for _, job := range jobs {
		slots[job.tag] = &sync.Mutex{}
	}
	runJobs := func(p *pipelineRun, jobs []pipelineStep) {
		for _, job := range jobs {
			slots[job.tag].Lock()
			p.runStep(job)
			slots[job.tag].Unlock()
		}
	}
	resource := filepath.Join(t.TempDir(), "resource")
	const deploy = `conch token check deploy "$LOCK_TOKEN" && echo "$LOCK_TOKEN" >>"$RESOURCE"`
	first, second := newPipelineRun(r, t, resource, deploy), newPipelineRun(r, t, resource, deploy)
	runJobs(first, jobs[:1])
	var running sync.WaitGroup
	running.Go(func() { runJobs(second, jobs) })
	var want string
	waitFor(t, "the second lock job", func() bool {
		info, err := r.client.ShowLock(t.Context(), "deploy")
		want = fmt.Sprintf("%d\n%d\n", info.Token, info.Token+1)
		return err == nil && info.WaiterCount == 1
	})
	runJobs(first, jobs[1:])
	running.Wait()
	if deployed, err := os.ReadFile(resource); err != nil || string(deployed) != want {
		t.Errorf("the deployments recorded the tokens %q (read error: %v), want %q", deployed, err, want)
	}
	r.runCommand(0, "acquire deploy --try")
}
