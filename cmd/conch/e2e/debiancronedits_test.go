//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// cronEdit is a crontab that is edited between two due times. Its scripts run in a userSite. They define lines with
// "job FILE WORD [SCHEDULE]", which appends a line that writes WORD. The file crontabs/root is a user's crontab, and replaces cron.d.
type cronEdit struct {
	name, setup, edit string
	first, second     string // the words that cron's jobs write at each due time, in alphabetical order

	// The other fields are set if conch cron differs.
	conchFirst, conchSecond string
	docsRow                 string // the row of the table in docs/scheduling.md
}

var cronEdits = []cronEdit{
	{name: "only line commented out", setup: "job crontabs/root a", edit: "sed -i 's/^/#/' crontabs/root", first: "a"},
	{name: "only file deleted", setup: "job cron.d/a a", edit: "rm cron.d/a", first: "a"},
	{name: "only line never due", setup: "job cron.d/a a", edit: "rm cron.d/a; job cron.d/a a '0 0 31 2 *'", first: "a"},
	{
		name: "lines and files",
		setup: `for name in kept february command renamed leftover; do job cron.d/$name $name; done
			echo WORD=before >cron.d/variable; job cron.d/variable '$WORD'
			echo TZ=Asia/Kolkata >cron.d/zone; job cron.d/zone '$(date +\%Z)'`,
		edit: `cd cron.d; rm february; job february february '0 0 31 2 *'; job new new; job kept added
			sed -i s/command/edited/ command; sed -i s/before/after/ variable; mv renamed renamed.cron; mv leftover leftover.dpkg-old`,
		first: "IST before command february kept leftover renamed", second: "IST added after edited kept new",
	},
	{
		name: "invalid line", setup: "job cron.d/a a; job cron.d/b b", edit: "job cron.d/a invalid '61 * * * *'; job cron.d/b added",
		first: "a b", second: "added b", conchFirst: "a b", conchSecond: "a b", docsRow: "An invalid line",
	},
	{name: "first line", setup: ":", edit: "job cron.d/a a", second: "a", docsRow: "A line in an empty crontab"},
	{
		name: "time zone", setup: "job cron.d/a a; echo CRON_TZ=Asia/Kolkata >>cron.d/a; job cron.d/a zone",
		first: "a zone", second: "a zone", conchFirst: "a", conchSecond: "a", docsRow: "Time zone of schedules",
	},
	{
		name: "long runs", setup: `work="while [ -d $SITE ]; do sleep 1; done"
			job cron.d/a "foreground; $work"; job cron.d/a "background; $work &"`,
		first: "background foreground", second: "background foreground",
		conchFirst: "background foreground", conchSecond: "background", docsRow: "Overlapping runs",
	},
}

// defineJob is the shell function of a cronEdit. $MINUTES has the two due times.
const defineJob = `umask 022
job() {
	case $1 in crontabs/*) user=; touch $1; chmod 600 $1;; *) user=root;; esac
	printf '%s\n' "${3-$MINUTES * * * *} $user echo >>$SITE/out/\$(date -u +\\%M) $2" >>$1
}
`

// editedSite is the directory of one scheduler for a cronEdit.
type editedSite struct {
	*userSite
	cronEdit
	scheduler string
	dueTimes  [2]time.Time
	want      [2]string
}

func (s *editedSite) run(script string) {
	s.t.Helper()
	cmd := exec.Command("sh", "-ec", defineJob+script)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "SITE="+s.dir, fmt.Sprintf("MINUTES=%d,%d", s.dueTimes[0].Minute(), s.dueTimes[1].Minute()))
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: the script failed with %v: %s", s.name, err, out)
	}
}

// words returns what the jobs have written at the first or second due time.
func (s *editedSite) words(due int) string {
	return strings.Join(slices.Sorted(strings.FieldsSeq(fileText(s.dir, "out", s.dueTimes[due].Format("04")))), " ")
}

// TestEditsHaveTheEffectThatTheyHaveUnderDebiansCron makes the same edits under both schedulers, and sends neither a signal.
func TestEditsHaveTheEffectThatTheyHaveUnderDebiansCron(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for two due times")
	programs.Require(t, "cron")
	var sites []*editedSite
	for _, e := range cronEdits {
		debian := &editedSite{userSite: newUserSite(t), cronEdit: e, scheduler: "cron", want: [2]string{e.first, e.second}}
		conch := &editedSite{userSite: newUserSite(t), cronEdit: e, scheduler: "conch cron", want: debian.want}
		if e.docsRow != "" {
			conch.want = [2]string{e.conchFirst, e.conchSecond}
		}
		sites = append(sites, debian, conch)
	}
	t.Parallel()
	c := startCluster(t)
	due := time.Now().Add(15 * time.Second).Truncate(time.Minute).Add(time.Minute)
	for i, s := range sites {
		s.dueTimes = [2]time.Time{due, due.Add(time.Minute)}
		s.run("mkdir -m 1730 crontabs; touch sendmail; " + s.setup)
		path := "cron.d"
		if strings.Contains(s.setup, "crontabs/root") {
			path = "crontabs/root"
		}
		if s.scheduler == "cron" {
			s.start(isolatedMachine+`mount --bind cron.d /etc/cron.d; mount --bind crontabs /var/spool/cron/crontabs; exec "$@"`,
				debianCron, "-f")
		} else {
			s.start(isolatedMachine+`exec "$@"`, binary, "cron", fmt.Sprint("--crontab-name=site-", i), path, endpointsFlag(c))
		}
	}
	for i, due := range sites[0].dueTimes {
		// Only the passing of time shows that a line does not run.
		time.Sleep(time.Until(due.Add(20 * time.Second)))
		for _, s := range sites {
			if got := s.words(i); got != s.want[i] {
				t.Errorf("%s: at due time %d, the jobs of %s wrote %q, want %q", s.name, i+1, s.scheduler, got, s.want[i])
			}
			if i == 0 {
				s.run(s.edit)
			}
		}
	}
}
