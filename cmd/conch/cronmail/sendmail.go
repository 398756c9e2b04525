package cronmail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
)

// SendTimeout is how long sendmail may take to accept a mail.
const SendTimeout = time.Minute

// Account is a user who runs sendmail, with the whole environment of that process.
type Account struct {
	User *child.User
	Env  []string
}

// FindSendmail returns the path of sendmail. It searches the directories of a value of PATH, and then the usual places.
func FindSendmail(searchPath string) (string, error) {
	for _, dir := range append(filepath.SplitList(searchPath), "/usr/sbin", "/usr/lib") {
		if path, err := exec.LookPath(filepath.Join(dir, "sendmail")); err == nil && filepath.IsAbs(path) {
			return path, nil
		}
	}
	return "", errors.New("MAILTO needs sendmail, which is not in PATH, /usr/sbin or /usr/lib")
}

// HasSendmail reports whether Send would find sendmail.
func (m *Message) HasSendmail() bool {
	_, err := m.account().findSendmail()
	return err == nil
}

func (m *Message) account() *Account { return cmp.Or(m.Account, &Account{Env: os.Environ()}) }

func (a *Account) findSendmail() (string, error) {
	for _, entry := range a.Env {
		if searchPath, ok := strings.CutPrefix(entry, "PATH="); ok {
			return FindSendmail(searchPath)
		}
	}
	return FindSendmail("")
}

// Send passes a message to sendmail, and kills sendmail when ctx ends or after SendTimeout. sendmail gets the environment of this process
// or of the message's Account, without the settings of conch.
func Send(ctx context.Context, m *Message) error {
	account := m.account()
	path, err := account.findSendmail()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, SendTimeout, fmt.Errorf("killed after %.0fs", SendTimeout.Seconds()))
	defer cancel()
	env := slices.DeleteFunc(slices.Clone(account.Env), func(entry string) bool { return strings.HasPrefix(entry, "CONCH_") })
	args := append([]string{"-i"}, m.To...) // With -i, a line with only a dot does not end the mail.
	if err := child.RunWithInput(ctx, account.User, path, args, env, m.format()); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
