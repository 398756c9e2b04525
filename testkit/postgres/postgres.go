//go:build unix

// Package postgres starts temporary PostgreSQL servers for tests and examples.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
)

// Server is a PostgreSQL server with the superuser conch. It trusts all users, and listens only on a Unix socket in its own
// directory, so it cannot conflict with another server.
type Server struct {
	// Dir holds the socket and the data.
	Dir string
	// Bin holds the server's binaries, and psql.
	Bin string
	// User runs the server; nil means the current user.
	User *syscall.Credential
}

// Start starts a server with the empty database postgres.
func Start() (*Server, error) {
	initdb, err := programs.Find("postgresql")
	if err != nil {
		return nil, err
	}
	initdb, err = filepath.EvalSymlinks(initdb) // The other binaries are beside the target of a link.
	if err != nil {
		return nil, err
	}
	s := &Server{Bin: filepath.Dir(initdb)}
	s.User, err = serverUser()
	if err != nil {
		return nil, err
	}
	// Use /tmp, because a socket's path must be short, and the server's user needs access to it.
	s.Dir, err = os.MkdirTemp("/tmp", "conch-pg-")
	if err != nil {
		return nil, err
	}
	if s.User != nil {
		err = os.Chown(s.Dir, int(s.User.Uid), int(s.User.Gid))
	}
	if err == nil {
		err = s.runBinary("initdb", "--username", "conch", "--auth", "trust", "--encoding", "UTF8", "--no-sync")
	}
	if err == nil {
		err = s.startProcess()
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.Dir))
	}
	return s, nil
}

// StartForTest requires PostgreSQL, and starts a server that stops with the test.
func StartForTest(t testing.TB) *Server {
	t.Helper()
	programs.Require(t, "postgresql")
	s, err := Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// DSN returns the connection string of a database.
func (s *Server) DSN(role, database string) string {
	return "postgres://" + role + "@/" + database + "?host=" + url.QueryEscape(s.Dir)
}

// Stop stops the server, and removes its data.
func (s *Server) Stop() error {
	return errors.Join(s.runBinary("pg_ctl", "--mode", "immediate", "--wait", "stop"), os.RemoveAll(s.Dir))
}

// Restart shuts the server down, and starts it again with its data after downtime.
func (s *Server) Restart(downtime time.Duration) error {
	if err := s.runBinary("pg_ctl", "--mode", "fast", "--wait", "stop"); err != nil {
		return err
	}
	time.Sleep(downtime)
	return s.startProcess()
}

// CreateReplica copies the server's data to a replica, which receives no later change.
func (s *Server) CreateReplica() error {
	// The last --pgdata counts.
	return s.runBinary("pg_basebackup", "--pgdata", s.replicaDir(), "--host", s.Dir, "--username", "conch",
		"--write-recovery-conf", "--checkpoint", "fast", "--no-sync")
}

// FailOver crashes the server, and promotes the replica of CreateReplica at the same address.
func (s *Server) FailOver() error {
	if err := s.runBinary("pg_ctl", "--mode", "immediate", "--wait", "stop"); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(s.dataDir()), os.Rename(s.replicaDir(), s.dataDir())); err != nil {
		return err
	}
	if err := s.startProcess(); err != nil {
		return err
	}
	return s.runBinary("pg_ctl", "--wait", "promote")
}

func (s *Server) startProcess() error {
	options := fmt.Sprintf("-c listen_addresses='' -c unix_socket_directories='%s' -c fsync=off", s.Dir)
	return s.runBinary("pg_ctl", "--log", s.logFile(), "--options", options, "--wait", "start")
}

func (s *Server) dataDir() string    { return filepath.Join(s.Dir, "data") }
func (s *Server) replicaDir() string { return filepath.Join(s.Dir, "replica") }
func (s *Server) logFile() string    { return filepath.Join(s.Dir, "server.log") }

// runBinary runs one of the server's binaries on its data directory.
func (s *Server) runBinary(program string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(s.Bin, program), append([]string{"--pgdata", s.dataDir()}, args...)...)
	cmd.Dir = s.Dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.User}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C"}
	// Send the output to a file. The server keeps its output open, so waiting for a pipe would block.
	out, err := os.CreateTemp(s.Dir, program)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Run(); err != nil {
		output, _ := os.ReadFile(out.Name())
		logged, _ := os.ReadFile(s.logFile())
		return fmt.Errorf("%s: %w\n%s%s", program, err, output, logged)
	}
	return nil
}

// serverUser returns the user to run PostgreSQL as, because PostgreSQL does not run as root. It returns nil for the current
// user.
func serverUser() (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		if u, err := user.Lookup(name); err == nil {
			uid, _ := strconv.ParseUint(u.Uid, 10, 32)
			gid, _ := strconv.ParseUint(u.Gid, 10, 32)
			return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
		}
	}
	return nil, errors.New("PostgreSQL does not run as root, and there is no user postgres or nobody")
}
