//go:build linux

package e2e

import (
	"io"
	"mime"
	"net"
	"net/mail"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// receivedMail is a mail as the mock server has received it.
type receivedMail struct{ recipients, subject, body string }

// startMailServer starts a mock SMTP server on loopback. The server passes on each mail before it confirms the mail.
func startMailServer(t *testing.T) (address string, mails <-chan receivedMail) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	received, done := make(chan receivedMail, 100), make(chan struct{})
	t.Cleanup(func() {
		listener.Close()
		<-done
	})
	go func() {
		defer close(done)
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if err := serveSMTP(textproto.NewConn(conn), received); err != nil {
				t.Errorf("the mock mail server failed: %v", err)
			}
		}
	}()
	return listener.Addr().String(), received
}

func serveSMTP(conn *textproto.Conn, received chan<- receivedMail) error {
	defer conn.Close()
	var recipients []string
	for reply := "220 mock"; ; {
		if err := conn.PrintfLine("%s", reply); err != nil {
			return err
		}
		line, err := conn.ReadLine()
		reply = "250 ok"
		switch {
		case err != nil:
			return err
		case line == "QUIT":
			return conn.PrintfLine("221 bye")
		case strings.HasPrefix(line, "RCPT TO:"):
			recipients = append(recipients, strings.TrimPrefix(line, "RCPT TO:"))
		case line == "DATA":
			m, err := receiveMail(conn)
			if err != nil {
				return err
			}
			m.recipients = strings.Join(recipients, ",")
			received <- m
		}
	}
}

func receiveMail(conn *textproto.Conn) (receivedMail, error) {
	if err := conn.PrintfLine("354 go on"); err != nil {
		return receivedMail{}, err
	}
	message, err := mail.ReadMessage(conn.DotReader())
	if err != nil {
		return receivedMail{}, err
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(message.Header.Get("Subject"))
	if err != nil {
		return receivedMail{}, err
	}
	body, err := io.ReadAll(message.Body)
	return receivedMail{subject: subject, body: string(body)}, err
}

// TestMailRecipeNamesJobAndStateInSubject runs the manual's crontab and its script send-mail, with a real mail program.
func TestMailRecipeNamesJobAndStateInSubject(t *testing.T) {
	tier.Require(t, tier.Jobs, "starts a cluster and a mail program")
	requireShell(t)
	programs.Require(t, "s-nail")
	t.Parallel()
	address, mails := startMailServer(t)
	r := newRecipe(t, startCluster(t))
	must(t, os.Symlink(programs.Path(t, "s-nail"), filepath.Join(r.dir, "mail")))
	r.writeExecutable("mailrc", "set v15-compat smtp-auth=none from=conch@example.com nosave mta=smtp://"+address+"\n")
	r.writeExecutable("send-mail", exampleWith(t, "docs/jobs.md", "CONCH_JOB_STATE"))
	r.writeExecutable("curl", "#!/bin/sh\n") // TestNotifyRecipeSendsEachChangeOnce checks the heartbeat.
	crontab := strings.ReplaceAll(exampleWith(t, "docs/jobs.md", "HEARTBEAT_URL"), "/usr/local/bin/send-to-chat", "./send-mail")
	r.writeExecutable("crontab", "MAILRC=./mailrc\n"+crontab)
	expectMail := func(script, subject, body string) {
		t.Helper()
		r.wantExit(r.startShell(script+"\nconch cron crontab --run notify"), 0)
		if len(mails) != 1 {
			t.Fatalf("after %s, the server has %d mails, want 1", script, len(mails))
		}
		got := <-mails
		if got.recipients != "<ops@example.com>" || got.subject != subject {
			t.Errorf("after %s, the mail is %q, want the subject %q and only the recipient ops@example.com", script, got, subject)
		}
		if !strings.HasPrefix(got.body, body) {
			t.Errorf("after %s, the mail's body is %q, want it to start with %q", script, got.body, body)
		}
	}
	expectMail("conch once backup --cron @yearly -- sh -c 'exit 3'", "Conch job backup: failed", "job backup failed with exit code 3")
	expectMail("conch once run backup -- true", "Conch job backup: ok", "job backup has recovered")
	expectMail(`conch kv put "$(printf 'once/" $(date) ~a\nBcc: b@example.com')" 42`,
		`Conch job " $(date) ~a Bcc: b@example.com: invalid`, `job " $(date) ~a Bcc: b@example.com has an invalid record`)
}
