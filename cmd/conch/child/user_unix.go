//go:build unix

package child

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// userConfig tells the guard how to start CMD as another user. The guard stays root, so it must have neither CMD's environment nor
// CMD's directory. The texts are bytes, because they need not be valid UTF-8.
type userConfig struct {
	User User
	Env  [][]byte
	Dir  []byte
}

// newUserConfig returns nil unless CMD runs as another user.
func newUserConfig(s *Spec) *userConfig {
	if !s.User.IsOther() {
		return nil
	}
	return &userConfig{User: *s.User, Env: convertTexts[[]byte](s.Env), Dir: []byte(s.Dir)}
}

// apply changes the attributes of CMD. The new process enters the directory after it has taken the user's IDs.
func (c *userConfig) apply(attr *syscall.ProcAttr) {
	attr.Dir, attr.Env = string(c.Dir), convertTexts[string](c.Env)
	c.User.applyTo(attr.Sys)
}

// applyTo gives a new process the user's IDs, and a session, which is also a process group. In conch's session, the process could
// type into root's terminal.
func (u *User) applyTo(attr *syscall.SysProcAttr) {
	attr.Credential = &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: u.Groups}
	attr.Setsid, attr.Setpgid = true, false
}

// isolate prepares the start of a process as the user. It gives the user the pipes, so that the process can reopen them as /dev/stdout,
// and keeps the descriptors that conch has inherited from all later processes.
func (u *User) isolate(pipes ...*os.File) error {
	for _, pipe := range pipes {
		_ = pipe.Chown(int(u.UID), int(u.GID)) // The BSDs have no owner for a pipe, and need none.
	}
	startMu.Lock() // A guard that is starting must inherit its socket.
	defer startMu.Unlock()
	open, err := os.ReadDir("/dev/fd")
	if err != nil {
		return fmt.Errorf("cannot list the descriptors that user %s must not inherit: %w", u.Name, err)
	}
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > unix.Stderr {
			unix.CloseOnExec(fd)
		}
	}
	return nil
}

// switchUser makes cmd run as another user. The caller must call finish when cmd has ended.
func switchUser(cmd *exec.Cmd, u *User, stdin *os.File) (finish func(), err error) {
	output, err := openOutput(&Spec{User: u})
	if err != nil {
		return nil, err
	}
	if err := u.isolate(stdin, output.stdout, output.stderr); err != nil {
		output.finish()
		return nil, err
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", output.stderr, output.stderr
	u.applyTo(cmd.SysProcAttr)
	return output.finish, nil
}
