//go:build unix

package cronmail

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
)

// installSendmail puts a script first in PATH, and returns the script's path.
func installSendmail(t *testing.T, script string) string {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "sendmail")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return path
}

func TestSendmailGetsRecipientsAndNoSettingsOfConch(t *testing.T) {
	path := installSendmail(t, `{ echo "$* ${CONCH_URL-unset}"; cat; } >"$0.out"; exit 75`)
	t.Setenv("CONCH_URL", "conch://:"+token+"@a")
	m := &Message{To: []string{"a", "b@c"}, Output: "text"}
	if err := Send(t.Context(), m); err == nil || err.Error() != path+": exit status 75" {
		t.Errorf("Send returned %v, want the exit status 75 of %s", err, path)
	}
	got, err := os.ReadFile(path + ".out")
	if want := "-i a b@c unset\n" + m.format(); err != nil || string(got) != want {
		t.Errorf("sendmail got %q, error %v, want %q", got, err, want)
	}
}

func TestSendmailThatReadsNothingIsKilled(t *testing.T) {
	path := installSendmail(t, `touch "$0.started"; sleep 1000`)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- Send(ctx, &Message{To: []string{"a"}, Output: strings.Repeat("line\n", 100_000)}) }()
	poll.Eventually(t, "the start of sendmail", func() bool {
		_, err := os.Stat(path + ".started")
		return err == nil
	})
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("Send returned %v, want %v", err, context.Canceled)
	}
}
