//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestDocumentedJobRecipesRun runs the recipes for jobs that TestDocumentationExamplesRun cannot type into a shell: crontabs, systemd
// units, a script's first line, and the commands in tables and sentences.
func TestDocumentedJobRecipesRun(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	for _, page := range markdownPages(t, repository) {
		if page.Name != "docs/jobs.md" && page.Name != "README.md" {
			continue
		}
		for _, e := range page.Examples {
			var test func(*recipe, string)
			switch {
			case strings.Contains(e.Text, "HEARTBEAT_URL"):
				continue // TestNotifyRecipeSendsEachChangeOnce runs this example.
			case e.Language == "crontab" && strings.Contains(e.Text, "# conch:"):
				test = (*recipe).runWithConchCron
			case e.Language == "crontab":
				test = (*recipe).runAsSystemCron
			case e.Language == "ini":
				test = (*recipe).runAsUnit
			case strings.Contains(e.Text, "--locked"):
				test = (*recipe).runAsFirstLine
			default:
				continue
			}
			t.Run(filepath.Base(page.Name)+"-"+e.Language, func(t *testing.T) {
				r := newRecipe(t, c)
				test(r, r.localizeText(e.Text))
			})
		}
		for _, m := range regexp.MustCompile("`(conch [^`\n]* -- (?:CMD|\\./[^`\n]+))`").FindAllStringSubmatch(page.Text, -1) {
			if strings.HasPrefix(m[1], "conch jobs notify ") {
				continue // The command runs CMD only for an alert, and under no lock. See TestNotifyRecipeSendsEachChangeOnce.
			}
			r := newRecipe(t, c)
			r.forgetJobs()
			r.waitForAll(r.startShell(r.localizeText(strings.NewReplacer("CMD", "/srv/cmd", "./", "/srv/").Replace(m[1]))))
			r.wantCalls(1, m[1])
		}
	}
}

// recipe is a directory in which the programs of a recipe are replaced by a script that records its calls.
type recipe struct {
	*testing.T
	cluster *cluster.Cluster
	dir     string
}

// recordingProgram records a call under a lock or election. As the service app, it then runs until SIGTERM.
const recordingProgram = `#!/bin/sh
[ -n "$CONCH_TOKEN" ] && [ "${LISTEN_PID:-$$}" = $$ ] || exit 1
trap 'echo stopped >>calls; exit 0' TERM
echo "${0##*/}" >>calls
while [ "${0##*/}" = app ]; do sleep 0.05 & wait; done
`

var recipeProgram = regexp.MustCompile(`/srv/[\w.]+`)

func newRecipe(t *testing.T, c *cluster.Cluster) *recipe {
	r := &recipe{T: t, cluster: c, dir: t.TempDir()}
	must(t, os.Symlink(binary, filepath.Join(r.dir, "conch")))
	return r
}

// writeExecutable creates an executable file. A shell writes the file, because a parallel test's fork could keep the file
// open and busy.
func (r *recipe) writeExecutable(name, text string) string {
	path := filepath.Join(r.dir, name)
	must(r.T, exec.Command("sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, path, text).Run())
	return path
}

// localizeText replaces the addresses and paths in a recipe with the test's own.
func (r *recipe) localizeText(text string) string {
	text = strings.NewReplacer(
		"/etc/conch-cron.env", r.writeExecutable("conch-cron.env", "CONCH_ENDPOINTS="+strings.Join(r.cluster.Endpoints(), ",")),
		"/usr/bin/conch", binary, "PATH=/usr/local/bin", "PATH="+r.dir,
	).Replace(text)
	return recipeProgram.ReplaceAllStringFunc(text, func(path string) string {
		return r.writeExecutable(filepath.Base(path), recordingProgram)
	})
}

// startShell starts a script in the recipe's directory.
func (r *recipe) startShell(script string) *exec.Cmd {
	cmd := exec.CommandContext(timeoutContext(r.T, time.Minute), "sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr, cmd.Stderr = r.dir, cluster.ProcessAttributes(), r.Output()
	cmd.Env = append(os.Environ(), "PATH="+r.dir+":"+os.Getenv("PATH"), "TZ=UTC", "CONCH_TIMEOUT=1m", "CONCH_TTL=1m",
		"CONCH_ENDPOINTS="+strings.Join(r.cluster.Endpoints(), ","))
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	must(r.T, cmd.Start())
	r.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = cmd.Cancel()
			_ = cmd.Wait()
		}
	})
	return cmd
}

func (r *recipe) waitForAll(processes ...*exec.Cmd) {
	r.Helper()
	for _, cmd := range processes {
		if err := cmd.Wait(); err != nil {
			r.Fatalf("the script %q ended with %v, want exit code 0", cmd.Args[2], err)
		}
	}
}

func (r *recipe) forgetJobs() { r.waitForAll(r.startShell("conch kv del --prefix once/")) }

func (r *recipe) recordedCalls() []string { return strings.Fields(fileText(r.dir, "calls")) }

func (r *recipe) awaitCalls(n int) {
	r.Helper()
	waitFor(r.T, fmt.Sprint(n, " calls of the recipe's programs"), func() bool { return len(r.recordedCalls()) >= n })
}

func (r *recipe) wantCalls(n int, text string) {
	r.Helper()
	if calls := r.recordedCalls(); len(calls) != n {
		r.Errorf("the recipe made the calls %q, want %d calls; the recipe is:\n%s", calls, n, text)
	}
}

// runWithConchCron starts two replicas with the command of the packaged unit. A long grace time makes each job due at once.
func (r *recipe) runWithConchCron(text string) {
	r.writeExecutable("crontab", text)
	r.waitForAll(r.startShell("conch cron --check crontab -o json >jobs.json"))
	var checked struct {
		Jobs []struct{ Name, Cron, TZ string }
	}
	must(r.T, json.Unmarshal([]byte(fileText(r.dir, "jobs.json")), &checked))
	r.writeExecutable("crontab", regexp.MustCompile(`(?m)^# conch:.*`).ReplaceAllString(text, "$0 --grace 366d"))
	client := dialCluster(r.T, r.cluster)
	for _, job := range checked.Jobs {
		declareLastDueTime(r.T, client, job.Name, job.Cron, job.TZ)
	}
	unit := strings.ReplaceAll(fileText(repository, "packaging/files/conch-cron.service"), "/etc/conch.crontab", "crontab")
	replicas := []*exec.Cmd{r.startShell(unitScript(unit)), r.startShell(unitScript(unit))}
	programs := strings.Count(text, r.dir)
	r.awaitCalls(programs)
	for _, replica := range replicas {
		must(r.T, replica.Process.Signal(syscall.SIGTERM))
	}
	for _, replica := range replicas {
		_ = replica.Wait() // A replica that is still starting dies from the signal.
	}
	r.wantCalls(programs, text)
	r.waitForAll(r.startShell("conch jobs ls --check >/dev/null"))
}

// runAsSystemCron runs the crontab's line on two machines.
func (r *recipe) runAsSystemCron(text string) {
	line := regexp.MustCompile(`(?m)^((?:\S+ ){4}\S+) +(.*conch once .*)`).FindStringSubmatch(text)
	if !strings.Contains(line[2], "--cron '"+line[1]+"'") || strings.Contains(line[2], "%") {
		r.Errorf("the crontab line is %q, want its command to contain --cron '%s' and no %% sign", line[0], line[1])
	}
	r.forgetJobs()
	script := "set -a\n" + strings.Replace(text, line[0], "{ "+line[2]+"; } >>mail 2>&1", 1)
	r.waitForAll(r.startShell(script), r.startShell(script))
	r.wantCalls(1, text)
	if mail := fileText(r.dir, "mail"); mail != "" {
		r.Errorf("the crontab line printed %q, which cron would mail, want no output", mail)
	}
}

// unitScript returns a script that starts a unit's service as systemd does.
func unitScript(unit string) (script string) {
	for line := range strings.Lines(unit) {
		if variable, ok := strings.CutPrefix(line, "Environment="); ok {
			script += "export " + variable
		}
		if command, ok := strings.CutPrefix(line, "ExecStart="); ok {
			script += "exec " + strings.ReplaceAll(command, "$$", "$")
		}
	}
	return script
}

// runAsUnit starts a service on two machines, and stops one after the other.
func (r *recipe) runAsUnit(text string) {
	first := r.startShell(unitScript(text))
	r.awaitCalls(1)
	second := r.startShell(unitScript(text))
	must(r.T, first.Process.Signal(syscall.SIGTERM))
	r.awaitCalls(3)
	must(r.T, second.Process.Signal(syscall.SIGTERM))
	r.waitForAll(first, second)
	if calls := r.recordedCalls(); !slices.Equal(calls, []string{"app", "stopped", "app", "stopped"}) {
		r.Errorf("the service of the systemd unit recorded the events %q, want app, stopped, app, stopped", calls)
	}
}

// runAsFirstLine runs a script that starts a second copy of itself, which must find the lock held.
func (r *recipe) runAsFirstLine(text string) {
	r.waitForAll(r.startShell(r.writeExecutable("script",
		"#!/bin/sh\n"+text+`echo "$CONCH_LOCK:$*" >>calls; "$0" second; echo $? >>calls`) + " first"))
	if calls := r.recordedCalls(); !slices.Equal(calls, []string{"report:first", "75"}) {
		r.Errorf("the script recorded %q, want report:first and the exit code 75 of its second copy", calls)
	}
}
