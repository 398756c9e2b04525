package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/programs"
)

const backupFailed = "job backup failed with exit code 3 (host a)|backup failed\n"

// notifyIn runs conch jobs notify with a command line that ends with channel. token is that of the run of the job notify, or 0 for a pass
// under conch lock.
func notifyIn(t *testing.T, c *memcell.Node, token int, channel string) commandResult {
	programs.Require(t, "sh")
	env := map[string]string{"CONCH_LOCK": "notify", "CONCH_TOKEN": fmt.Sprint(token)}
	if token != 0 {
		env["CONCH_PERIOD"] = "2026-03-14T12:00:00Z"
	}
	return executeWith(c, env, "jobs", "notify", "--", "sh", "-c", echoMessage, channel)
}

func expectMessages(t *testing.T, what string, got commandResult, want string) {
	t.Helper()
	if got.code != 0 || got.out != want {
		t.Errorf("%s: got %v, want exit code 0 and the messages %q", what, got, want)
	}
}

func TestNotifyRejectsSameCommandLineTwiceInOneRun(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(0, 3))
	expectMessages(t, "the first command", notifyIn(t, c, 1, "chat"), backupFailed)
	checkExit(t, "the same command", notifyIn(t, c, 1, "chat"), 1, "make the two command lines differ")
	expectMessages(t, "the same command in the next run", notifyIn(t, c, 2, "chat"), "")
}

func TestNotifyCanRetryFailedPassInOneRun(t *testing.T) {
	programs.Require(t, "sh")
	c := cellWithRuns(t, nightlyRun(0, 3))
	env := map[string]string{"CONCH_LOCK": "notify", "CONCH_TOKEN": "1", "CONCH_PERIOD": "2026-03-14T12:00:00Z"}
	const failOnce = `test -e "$0" || { : >"$0"; exit 1; }; ` + echoMessage
	args := []string{"jobs", "notify", "--", "sh", "-c", failOnce, filepath.Join(t.TempDir(), "failed")}
	checkExit(t, "the first pass", executeWith(c, env, args...), 1, "the next pass repeats it")
	expectMessages(t, "the second pass", executeWith(c, env, args...), backupFailed)
}

func TestNotifyRepeatsNothingAfterItsCommandsAreEditedOrReordered(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(0, 3))
	for i, channels := range []string{"chat mail", "mail chat", "chat new-mail", "new-chat new-mail"} {
		for channel := range strings.FieldsSeq(channels) {
			want := ""
			if i == 0 {
				want = backupFailed
			}
			expectMessages(t, channel+" of "+channels, notifyIn(t, c, i+1, channel), want)
		}
	}
}

func TestNotifyLimitsCommandsOfOneRun(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(0, 0))
	for i := range 16 {
		expectMessages(t, fmt.Sprint("command ", i), notifyIn(t, c, 1, fmt.Sprint(i)), "")
	}
	checkExit(t, "one more command", notifyIn(t, c, 1, "more"), 1, "at most 16 commands")
}

// A command line may contain a date, or a webhook's URL that is rotated.
func TestNotifySendsEachChangeOnceAlthoughItsArgumentChanges(t *testing.T) {
	for where, tokenStep := range map[string]int{"in a job": 1, "outside a job": 0} {
		c := cellWithRuns(t, nightlyRun(0, 3))
		for i, want := range []string{backupFailed, "", "job backup was removed|backup removed\n", ""} {
			if i == 2 {
				c.Delete(once.Key("backup"))
			}
			expectMessages(t, fmt.Sprint("pass ", i, " ", where), notifyIn(t, c, (i+1)*tokenStep, fmt.Sprint("12:0", i)), want)
		}
	}
}

// The stored texts must not change, because clusters have them.
func TestNotifyKeepsFormatOfItsKeysAndReadsStateWithoutDetails(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(1, 0), nightlyRun(0, 3))
	c.StopWallClock()
	const state, details = "notified/notify/backup", "notified/notify;0;details/backup"
	expectKeys := func(want string) {
		t.Helper()
		got := ""
		for _, kv := range c.Ask(&api.RangeRequest{Key: []byte("notified/"), RangeEnd: []byte("notified0")}).GetRange().GetKvs() {
			if !strings.HasSuffix(string(kv.GetKey()), ";commands") {
				got += fmt.Sprintf("%s=%s\n", kv.GetKey(), kv.GetValue())
			}
		}
		if got != want {
			t.Errorf("the keys are\n%swant\n%s", got, want)
		}
	}
	c.Put(state, "failed", 0)
	expectMessages(t, "with only the state, as version 1.5 stored it", notifyIn(t, c, 1, "chat"), "")
	expectKeys(state + "=failed\n" +
		details + `={"sent_ms":1773489600000,"period_ms":1773446400000,"cause":"exit code 3","success_ms":1773360300000}` + "\n")

	c.Put(details, `{"sent_ms":1,"cause":"exit code 9"}`, 0)
	c.Put(state, "failed", 0)
	expectMessages(t, "with a state that is newer than its details", notifyIn(t, c, 2, "chat"), "")

	c.Delete(state)
	c.Delete(once.Key("backup"))
	expectMessages(t, "with details, but without a state", notifyIn(t, c, 3, "chat"), "")
	expectKeys("")

	c.Put("notified/notify;commands", `[{"command":"a","run":"4"}]`, 0)
	c.Put("notified/notify;1/backup", "late", 0)
	expectMessages(t, "the second command of a run", notifyIn(t, c, 4, "mail"), "job backup was removed|backup removed\n")
}

func TestNotifyPassesOddJobNameAsOneLineOfText(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(0, 0))
	c.Put(once.Key("$(a)\r\nBcc: b\x00\xff"), "42", 0)
	const name = "$(a)  Bcc: b \uFFFD"
	got := notifyIn(t, c, 1, "chat")
	if !strings.HasPrefix(got.out, "job "+name+" has an invalid record") || !strings.HasSuffix(got.out, "|"+name+" invalid\n") {
		t.Errorf("got %v, want the name %q in the message and in CONCH_JOB", got, name)
	}
}

func TestNotifySendsOtherMessagesAlthoughSomeCannotBeSent(t *testing.T) {
	programs.Require(t, "sh")
	c := clitest.NewCell(t)
	for i := range 25 { // More messages fail than one pass attempts.
		c.Put(once.Key(fmt.Sprint("bad", i)), "no record", 0)
	}
	c.Put(once.Key("a"), "no record", 0)
	c.Put(once.Key("z"), "no record", 0)
	pass := func(script string) commandResult {
		return executeWith(c, nil, "jobs", "notify", "--", "sh", "-c", script)
	}
	for i, want := range []string{"a\n", "z\n", ""} {
		got := pass(`case $CONCH_JOB in bad*) exit 1;; esac; echo "$CONCH_JOB"`)
		if got.code != 1 || got.out != want {
			t.Errorf("pass %d: got %v, want exit code 1 and the messages %q", i+1, got, want)
		}
	}
	if got := pass(`echo "$CONCH_JOB"`).out + pass(`echo "$CONCH_JOB"`).out; strings.Count(got, "bad") != 25 {
		t.Errorf("once the command works, it gets %q, want each of the 25 unsent messages", got)
	}
	const unsent = "notified/default;0;unsent"
	if keys := c.Ask(&api.RangeRequest{Key: []byte(unsent + "/"), RangeEnd: []byte(unsent + "0")}).GetRange().GetKvs(); len(keys) > 0 {
		t.Errorf("the keys %v remain, want none", keys)
	}
}

func TestNotifySendsJobsButEndsNoWarningWhileStatusIsIncomplete(t *testing.T) {
	c := cellWithRuns(t, nightlyRun(1, 0), nightlyRun(0, 0))
	c.Set(&api.StatusResponse{Looks: []*api.Look{{What: "held", Name: "first", Text: "first is held"}}})
	expectMessages(t, "the first pass", notifyIn(t, c, 1, "chat"), "warning: first is held|(cluster) warning\n")

	full := &api.StatusResponse{}
	for i := range bounds.WarningsPerKind {
		full.Looks = append(full.Looks, &api.Look{What: "held", Name: fmt.Sprint("lock", i)})
	}
	c.Set(full)
	if got := notifyIn(t, c, 2, "chat").out + notifyIn(t, c, 3, "chat").out; strings.Contains(got, "no longer") {
		t.Errorf("while other warnings displace the first, the messages are %q, want none about its end", got)
	}

	defect := &api.Error{Code: api.Code_INVALID_ARGUMENT, Message: "a defect"}
	memcell.On(c, func(*api.StatusRequest) memcell.Fault { return memcell.Answer(defect) })
	c.Put(once.Key("export"), "no record", 0)
	got := notifyIn(t, c, 4, "chat")
	if got.code == 0 {
		t.Errorf("without a status: got %v, want a failure", got)
	}
	if strings.Count(got.out, "\n") != 1 || !strings.HasPrefix(got.out, "job export") {
		t.Errorf("without a status, the messages are %q, want only that about the job export", got.out)
	}
}

func TestNotifyWithPrefixLeavesOutLocksOfOtherTeams(t *testing.T) {
	programs.Require(t, "sh")
	c := clitest.NewCell(t)
	c.Set(&api.StatusResponse{Looks: []*api.Look{
		{What: "held", Name: "a/lock", Text: "own"}, {What: "held", Name: "b/lock", Text: "other"},
		{What: "node", Name: "n2", Text: "node"},
	}})
	expectMessages(t, "with a prefix", executeWith(c, nil, "jobs", "notify", "a/", "--", "cat"), "warning: own\nwarning: node\n")
}

func TestNotifySendsOneMessageForReplicasOfNamedCrontab(t *testing.T) {
	c := clitest.NewCell(t)
	putJobs := func(isListed bool) {
		schedule, err := once.ParseCron("@yearly", time.UTC)
		if err != nil {
			t.Fatal(err)
		}
		for _, job := range []string{"shop/web/a", "shop/web/b", "shop/web/c"} {
			var r once.Record
			jobrecord.Declare(&r, schedule, time.Now())
			jobrecord.SetInCrontab(&r, true)
			if isListed {
				jobrecord.NoteListed(&r, time.Now())
			}
			value, _ := r.Encode()
			c.Put(once.Key(job), string(value), 0)
		}
	}
	const others = "; the same replicas run 2 other jobs of its crontab|shop/web/a "
	putJobs(true)
	expectMessages(t, "without a replica", notifyIn(t, c, 1, "chat"), "job shop/web/a has no live replica"+others+"warning\n")
	expectMessages(t, "the next pass", notifyIn(t, c, 2, "chat"), "")
	putJobs(false)
	expectMessages(t, "after the repair", notifyIn(t, c, 3, "chat"), "job shop/web/a no longer has a warning"+others+"new\n")
	expectMessages(t, "the next pass", notifyIn(t, c, 4, "chat"), "")
}
