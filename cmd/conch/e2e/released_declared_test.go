//go:build unix

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/programs"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestReleasedVersionsRunJobsWhoseRecordsHaveUnknownFields checks what the programs of versions 1.1.0 and 1.2.0 do with the record fields
// declared and replaced, which they do not know.
func TestReleasedVersionsRunJobsWhoseRecordsHaveUnknownFields(t *testing.T) {
	tier.Require(t, tier.Release, "starts the commands, clients and servers of two releases")
	t.Parallel()
	for _, r := range []released.Release{released.Version("1.1.0"), released.Version("1.2.0")} {
		t.Run(r.Commit, func(t *testing.T) {
			old := r.NeedProgram(t)
			t.Run("commands", func(t *testing.T) { newDeclaredJobs(t, binary).checkReleasedCommands(old) })
			t.Run("server", func(t *testing.T) { newDeclaredJobs(t, old).checkReleasedServer() })
			for _, d := range drivers {
				if d.client != "go" && (d.client != "java" || r.HasJavaClient()) {
					t.Run(d.client, func(t *testing.T) { checkReleasedClient(t, r, d, old) })
				}
			}
		})
	}
}

// checkReleasedCaller checks that a released caller obeys the pause of a declared job, and then runs that job once. call reports
// whether it has run the job.
func (f *declaredJobs) checkReleasedCaller(job string, keepsField bool, call func(retry bool) bool) {
	f.t.Helper()
	f.declare(job, time.Now())
	f.run(binary, "once pause "+job, 0)
	if call(false) {
		f.t.Errorf("job %q ran while it was paused, want it skipped", job)
	}
	f.run(binary, "once resume "+job, 0)
	if !call(false) {
		f.t.Errorf("job %q was skipped after it was resumed, want it to run", job)
	}
	if record := f.readRecord(job); strings.Contains(record, `"declared"`) != keepsField {
		f.t.Errorf("job %q has the record %s, want a record %s the field \"declared\"", job, record, choose(keepsField, "with", "without"))
	}
	if call(false) {
		f.t.Errorf("job %q ran twice in one period, want once", job)
	}
	f.expect(binary, "once ls --check "+job, 0, "succeeded")
}

// checkReleasedRetry checks that a released caller repeats a failed run that has itself replaced a failure, and only once.
func (f *declaredJobs) checkReleasedRetry(job, scheduleFlags string, call func(retry bool) bool) {
	f.t.Helper()
	f.run(binary, "once rm "+job, 0)
	f.run(binary, "once "+job+" "+scheduleFlags+" -- false", 1)
	f.run(binary, "once run "+job+" -- false", 1)
	if record := f.readRecord(job); !strings.Contains(record, `"replaced"`) {
		f.t.Fatalf("job %q has the record %s, want a record with the field \"replaced\"", job, record)
	}
	if !call(true) {
		f.t.Errorf("a call with retry skipped the failed job %q, want the job to run again", job)
	}
	if call(true) {
		f.t.Errorf("a call with retry repeated the successful job %q, want the job skipped", job)
	}
	f.expect(binary, "once status "+job, 0, "succeeded, 3rd run")
}

func (f *declaredJobs) checkReleasedCommands(old string) {
	call := func(retry bool) bool {
		flags := "--every 8784h"
		if retry {
			flags += " --retry"
		}
		return strings.Contains(f.run(old, "once job "+flags+" -- echo STARTED", 0), "STARTED")
	}
	f.checkReleasedCaller("job", false, call)
	f.checkReleasedRetry("job", "--every 8784h", call)

	f.declare("new", time.Now())
	if out := f.run(old, "once ls new", 0); out != "JOB new" {
		f.t.Errorf("the released conch once ls printed %q, want \"JOB new\", a row with only the job's name", out)
	}
	f.expect(old, "once status new", 0, "no recorded run")
	f.expect(old, "once pause new", 1, "not found")
	f.expect(old, "once run new -- true", 1, "has not run yet")
	f.expect(old, "once rm new", 0, "removed new")
	if record := f.readRecord("new"); record != "" {
		f.t.Errorf("the removed job has the record %s, want none", record)
	}
}

func (f *declaredJobs) checkReleasedServer() {
	f.declare("never-started", time.Now().AddDate(-2, 0, 0))
	f.expect(binary, "once ls --check", 1, "job never-started is late")
	if out := f.run(binary, "status", 0); strings.Contains(out, "never-started") {
		f.t.Errorf("conch status on the released server printed %q, want no mention of the job never-started", out)
	}
	f.run(binary, "once other --cron @yearly -- true", 0)
	metrics := bodyOrEmpty(f.t.Context(), "http://"+f.cluster.Nodes()[0].Endpoint+"/metrics")
	if !strings.Contains(metrics, `name="other"`) {
		f.t.Error(`the released server has no metric with name="other", want metrics of the job that has run`)
	}
	if strings.Contains(metrics, "never-started") {
		f.t.Error("the released server has metrics of the job never-started, want none for a job that has never run")
	}
	f.expect(binary, "once pause never-started", 0, "paused never-started")
	f.expect(binary, "once resume never-started", 0, "resumed never-started")
	f.expect(binary, "once never-started --cron @yearly -- echo STARTED", 0, "STARTED")
}

// checkReleasedClient runs a released library against its own server, which plans the calls with a cron expression, and against today's.
func checkReleasedClient(t *testing.T, r released.Release, d clientDriver, oldServer string) {
	programs.Require(t, d.command[0])
	clients := filepath.Join(r.NeedSource(t), "clients")
	if d.client == "java" {
		requireJava(t)
		clients = r.NeedJavaBuild(t, "client")
	}
	for _, server := range []string{oldServer, binary} {
		f := newDeclaredJobs(t, server)
		p := startDriverProcess(t, f.cluster.Endpoints(), clients, d.client, d.command, d.env)
		callWith := func(request map[string]any) func(retry bool) bool {
			return func(retry bool) bool {
				request["do"], request["retry"] = "once", retry
				must(t, p.sendRequest("call", request))
				response, err := p.readResponse("call")
				must(t, err)
				if response != "ran" && response != "skipped" {
					t.Errorf("the response to the request %v is %q, want \"ran\" or \"skipped\"", request, response)
				}
				return response == "ran"
			}
		}
		if d.client != "java" {
			call := callWith(map[string]any{"name": "every", "everyMs": 8784 * time.Hour.Milliseconds()})
			f.checkReleasedCaller("every", true, call)
			f.checkReleasedRetry("every", "--every 8784h", call)
		}
		if r.Level >= 6 {
			call := callWith(map[string]any{"name": "cron", "cron": "@yearly", "timeZone": "UTC"})
			f.checkReleasedCaller("cron", server == binary, call)
			f.checkReleasedRetry("cron", "--cron @yearly", call)
		}
	}
}
