package crontab

import (
	"fmt"
	"strings"
	"testing"
)

func TestNoteNamesTheEditOfLinesThatDifferFromCron(t *testing.T) {
	const useIf, acceptOne, background = "if TEST; then COMMAND; fi", "|| [ $? = 1 ]", `end the command with "&"`
	for command, want := range map[string]string{
		`[ -e /srv/upload.csv ] && shop import`:                     useIf,
		`test -x /usr/bin/shop && shop >/dev/null 2>&1`:             useIf,
		`cd /srv && [ "$(date +\%d)" = 01 ] && bill | logger # a;b`: useIf,
		`sleep 5; [[ -e a || -e b ]] && { import; }`:                useIf,
		`! /usr/bin/pgrep worker >/dev/null && worker`:              useIf,
		`df | grep -q 100 && cleanup`:                               useIf,
		`/bin/bash -l -c 'test -e a && import' >>/srv/log`:          useIf,
		`(test -e a && import) &>/srv/log`:                          useIf,
		`shop 2>&1 | grep -v "All done; ok" >>/srv/log`:             acceptOne,
		`cd /srv && shop | LC_ALL=C /bin/egrep 'a|b';`:              acceptOne,
		`cd /srv && php artisan schedule:run >>/dev/null 2>&1`:      background,
		`bin/magento cron:run`:                                      background,

		`if [ -e a ]; then import; fi`:                "",
		`shop | grep -v OK || [ $? = 1 ]`:             "",
		`php artisan schedule:run >/dev/null 2>&1 &`:  "",
		`(php artisan schedule:run &) # a remark`:     "",
		`flock -n /run/shop php artisan schedule:run`: "",
		`php artisan schedule:runner`:                 "",
		`cd /srv && dump && upload`:                   "",
		`test -e a || import`:                         "",
		`test -e a && import || true`:                 "",
		`test -e a && import; report`:                 "",
		`test -e a && import &`:                       "",
		`(test -e a && import) | logger`:              "",
		`shop | grep -v OK | logger`:                  "",
		`curl -s localhost | grep -q OK`:              "",
		`test -s /srv/dump`:                           "",
		`echo "test -e a && b" $(ls | grep a)`:        "",
		`selftest all && upload`:                      "",
	} {
		file := ParseSource(Source{Crontab: "shop", Text: "@daily " + command}, testMachine{})
		if len(file.Jobs) != 1 {
			t.Fatalf("%s has the errors %v, want none", command, file.Errors)
		}
		if (file.Notes == nil) != (want == "") || !strings.Contains(fmt.Sprint(file.Notes), want) {
			t.Errorf("%s has the notes %v, want %q", command, file.Notes, want)
		}
	}
}

func TestAdviceForLongRunDoesNotKillTasksOfDispatcher(t *testing.T) {
	for command, want := range map[string]bool{"php artisan schedule:run": false, "dump": true} {
		if got := (&Job{Command: command}).overrunRemedy(); strings.Contains(got, "--at-most") != want {
			t.Errorf("the advice for %s is %q, want --at-most in it: %t", command, got, want)
		}
	}
}
