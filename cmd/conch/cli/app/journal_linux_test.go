package app

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestJournalIsDetectedOnlyIfJournalStreamVariableMatches(t *testing.T) {
	journal, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()
	var stat syscall.Stat_t
	if err := syscall.Fstat(int(journal.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino))
	if !isJournal(journal) {
		t.Error("isJournal = false for the file that JOURNAL_STREAM names, want true")
	}
	if isJournal(os.Stderr) {
		t.Error("isJournal = true for stderr while JOURNAL_STREAM names another file, want false")
	}
}

func TestMessagesGetPriorityPrefixOnlyInSystemdJournal(t *testing.T) {
	for _, c := range []struct {
		print func(*App)
		want  string
	}{
		{func(a *App) { a.Notify("progress") }, "conch: progress\n"},
		{func(a *App) { Warn(a, "retrying") }, "<4>conch: retrying\n"},
		{func(a *App) { a.NotifyAlways("unconfirmed") }, "<4>conch: unconfirmed\n"},
		{func(a *App) { a.PrintError(errors.New("failed"), "conch") }, "<3>conch: failed\n"},
		{func(a *App) { a.PrintError(ExitWith(ExitSuccess, errors.New("skipped")), "conch") }, "conch: skipped\n"},
		{func(a *App) { a.PrintError(ExitWith(ExitNotAcquired, errors.New("held")), "conch") }, "<4>conch: held\n"},
	} {
		var journal, file strings.Builder
		c.print(&App{Err: &journal, ErrJournal: true})
		if journal.String() != c.want {
			t.Errorf("the message written to the journal is %q, want %q", journal.String(), c.want)
		}
		c.print(&App{Err: &file})
		if !strings.HasPrefix(file.String(), "conch: ") {
			t.Errorf("the message written to a file is %q, want it to start with \"conch: \" and no priority prefix", file.String())
		}
	}
}
