//go:build linux

package e2e

import (
	"io"
	"net/mail"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
)

// mockSendmail stores its arguments and its input in a file that is named after the last recipient.
const mockSendmail = `#!/bin/sh
for last; do :; done
{ echo "Arguments: $*"; cat; } >"$0.$$" && mv "$0.$$" "$(dirname "$0")/$last.mail"
`

// installSendmail creates a sendmail in dir, and returns the line of a crontab that selects it.
func installSendmail(t *testing.T, dir, script string) (line string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, "sendmail"), []byte(script), 0o700))
	return "PATH=" + dir + ":/usr/bin:/bin\n"
}

// awaitMail returns the mail that mockSendmail in dir has received for a recipient.
func awaitMail(t *testing.T, dir, recipient string) (header mail.Header, body string) {
	t.Helper()
	waitFor(t, "a mail to "+recipient, func() bool { return fileText(dir, recipient+".mail") != "" })
	m, err := mail.ReadMessage(strings.NewReader(fileText(dir, recipient+".mail")))
	must(t, err)
	text, err := io.ReadAll(m.Body)
	must(t, err)
	return m.Header, string(text)
}

// dueJob returns the lines of a job that conch cron runs as soon as it has started.
func (s *cronSite) dueJob(name, flags, command string) string {
	due := anHourAgo()
	declareLastDueTime(s.t, s.client, name, due, "UTC")
	return "# conch: " + name + " --grace 2h " + flags + "\n" + due + command + "\n"
}

func TestCronMailsOutputAndSilentFailures(t *testing.T) {
	s := newCronSite(t)
	token := "conch_" + strings.Repeat("a", 16) + "_" + strings.Repeat("s", 52) + "_sssssss"
	s.write("crontab", installSendmail(t, s.dir, mockSendmail)+"CONCH_TIMEOUT=1m\nSECRET="+token+"\n"+
		"MAILTO=ann, output\n"+s.dueJob("output", "", "echo one; echo . >&2; echo $SECRET")+
		"MAILTO=kept\n"+s.dueJob("kept", "--keep-output", "echo disk full >&2; exit 1")+
		"MAILTO=silent\n"+s.dueJob("silent", "", "exit 3")+
		"MAILTO=stopped\n"+s.dueJob("stopped", "--at-most 2s", "sleep 1000")+
		"MAILTO=fine\n"+s.dueJob("fine", "", "true")+
		"MAILTO=\"\"\n"+s.dueJob("off", "", "echo text")+
		"MAILTO=homeless\nHOME="+s.dir+"/missing\n"+s.dueJob("homeless", "", "touch ran"))
	r := startCron(t, s.dir, "a", endpointsFlag(s.cluster))
	for recipient, want := range map[string]string{
		"output":   "one\n.\nconch_aaaaaaaaaaaaaaaa_...\n",
		"kept":     "disk full\nconch: job kept failed with exit code 1 after ",
		"silent":   "conch: job silent failed with exit code 3 after ",
		"stopped":  "conch: job stopped failed: lost lock stopped",
		"homeless": "conch: job homeless failed: cannot start the command in " + s.dir + "/missing",
	} {
		header, body := awaitMail(t, s.dir, recipient)
		if !strings.HasPrefix(body, want) {
			t.Errorf("the mail to %s has the body %q, want it to start with %q", recipient, body, want)
		}
		if subject, isFailure := header.Get("Subject"), recipient != "output"; strings.HasSuffix(subject, "(failed)") != isFailure {
			t.Errorf("the mail to %s has the subject %q, want (failed) only after a failure", recipient, subject)
		}
	}
	r.awaitLog(t, "fine: succeeded")
	r.awaitLog(t, "off: succeeded")
	r.stop(t)
	if mails, _ := filepath.Glob(filepath.Join(s.dir, "*.mail")); len(mails) != 5 {
		t.Errorf("sendmail received the mails %q, want none for the jobs fine and off", mails)
	}
	if _, err := os.Stat(filepath.Join(s.dir, "ran")); err == nil {
		t.Error("the job without its HOME ran in the directory of conch cron, want it not started")
	}
}

func TestCronMailsWhileClusterIsDown(t *testing.T) {
	s := newCronSite(t)
	s.write("crontab", installSendmail(t, s.dir, mockSendmail)+"MAILTO=ops\n"+
		s.dueJob("job", "", "echo begun; "+untilFinish+"; echo disk full; exit 3"))
	startCron(t, s.dir, "a", endpointsFlag(s.cluster)).awaitLog(t, "begun")
	s.cluster.Nodes()[0].Kill()
	s.write("finish", "")
	if _, body := awaitMail(t, s.dir, "ops"); !strings.HasPrefix(body, "begun\ndisk full\nconch: job job failed with exit code 3") {
		t.Errorf("the mail has the body %q, want the output and exit code 3", body)
	}
}

// TestHungSendmailDelaysNoRun needs the second attempt of a job, in the replica's only slot, while sendmail still has the first mail.
func TestHungSendmailDelaysNoRun(t *testing.T) {
	s := newCronSite(t)
	s.write("crontab", installSendmail(t, s.dir, "#!/bin/sh\necho >>mails; "+untilFinish)+"CONCH_TIMEOUT=1m\nMAILTO=ops\n"+
		s.dueJob("job", "--attempts 2 --ttl 1m", "exit 3"))
	r := startCron(t, s.dir, "a", endpointsFlag(s.cluster), "--max-running=1")
	waitFor(t, "the mails of both attempts", func() bool { return fileText(s.dir, "mails") == "\n\n" })
	if log := fileText(r.logFile); strings.Contains(log, "cannot send") {
		t.Errorf("the log is %q, want the second attempt before the timeout of the first mail", log)
	}
	s.write("finish", "")
	r.stop(t)
}

func TestUnsupportedSettingsAlertWithoutStoppingJobs(t *testing.T) {
	s := newCronSite(t)
	s.write("crontab", "CONCH_TIMEOUT=1m\n"+s.dueJob("plain", "", "true")+s.dueJob("limited", "--timeout 1m", "true")+
		"MAILTO=-oQ/tmp\n"+s.dueJob("mailed", "", "echo text"))
	if got := s.conch("cron", "crontab", "--run", "limited"); got.code != 64 || !strings.Contains(got.errors, "--at-most") {
		t.Errorf("--run of a job with --timeout exited with code %d and printed %q, want 64 and --at-most", got.code, got.errors)
	}
	r := startCron(t, s.dir, "a", endpointsFlag(s.cluster))
	for _, text := range []string{"plain: succeeded", "limited: succeeded", "mailed: succeeded", "error: MAILTO is not a list"} {
		r.awaitLog(t, text)
	}
	for job, cause := range map[string]string{"limited": "--timeout does not limit a job", "mailed": "MAILTO is not a list"} {
		waitFor(t, "the alert of "+job, func() bool { return strings.Contains(s.conch("jobs", "ls", "--check", job).errors, cause) })
	}
	must(t, s.conch("jobs", "ls", "--check", "plain").err())
}

func TestNamedCrontabWithoutMailToMailsOnlyOutputToItsUser(t *testing.T) {
	s := newCronSite(t)
	self, err := user.Current()
	must(t, err)
	s.write("crontab", installSendmail(t, s.dir, mockSendmail)+
		"# conch: silent\n@yearly exit 1\n# conch: loud\n@yearly echo disk full\nMAILTO=\"\"\n# conch: off\n@yearly echo text\n")
	for _, job := range []string{"silent", "off"} {
		s.conch("cron", namedCrontab, "crontab", "--run", job)
		if mails, _ := filepath.Glob(filepath.Join(s.dir, "*.mail")); mails != nil {
			t.Fatalf("the job %s has sent the mails %q, want none", job, mails)
		}
	}
	must(t, s.conch("cron", namedCrontab, "crontab", "--run", "loud").err())
	if _, body := awaitMail(t, s.dir, self.Username); body != "disk full\n" {
		t.Errorf("the mail has the body %q, want the job's output", body)
	}
}
