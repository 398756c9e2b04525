package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"
)

var errNoPostgres = errors.New("initdb and pg_ctl of PostgreSQL were not found: install the server, on Debian with apt-get install postgresql, and have its bin folder in PATH")

// startPostgres starts a PostgreSQL server with an empty database, which stop removes. It listens on a socket in a folder of
// its own, so it meets no other server.
func startPostgres() (dsn string, stop func() error, err error) {
	bin := postgresBin()
	if bin == "" {
		return "", nil, errNoPostgres
	}
	as, err := serverUser()
	if err != nil {
		return "", nil, err
	}
	// A socket's path is short, and the server's own user must get there.
	dir, err := os.MkdirTemp("/tmp", "conch-pg-")
	if err != nil {
		return "", nil, err
	}
	data, log := filepath.Join(dir, "data"), filepath.Join(dir, "server.log")
	run := func(program string, args ...string) error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, filepath.Join(bin, program), append([]string{"--pgdata", data}, args...)...)
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: as}
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C"}
		// To a file: the server keeps what it is given open, and a pipe would be waited for.
		out, err := os.CreateTemp(dir, program)
		if err != nil {
			return err
		}
		defer out.Close()
		cmd.Stdout, cmd.Stderr = out, out
		if err := cmd.Run(); err != nil {
			said, _ := os.ReadFile(out.Name())
			logged, _ := os.ReadFile(log)
			return fmt.Errorf("%s: %w\n%s%s", program, err, said, logged)
		}
		return nil
	}
	if as != nil {
		err = os.Chown(dir, int(as.Uid), int(as.Gid))
	}
	if err == nil {
		err = run("initdb", "--username", "conch", "--auth", "trust", "--no-sync")
	}
	if err == nil {
		options := fmt.Sprintf("-c listen_addresses='' -c unix_socket_directories='%s' -c fsync=off", dir)
		err = run("pg_ctl", "--log", log, "--options", options, "--wait", "start")
	}
	if err != nil {
		return "", nil, errors.Join(err, os.RemoveAll(dir))
	}
	return "postgres://conch@/postgres?host=" + url.QueryEscape(dir), func() error {
		return errors.Join(run("pg_ctl", "--mode", "immediate", "--wait", "stop"), os.RemoveAll(dir))
	}, nil
}

// postgresBin is the folder of the server's programs; empty: there is none.
func postgresBin() string {
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path)
		}
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // where Debian has them
	if len(found) == 0 {
		return ""
	}
	return filepath.Dir(slices.Max(found))
}

// serverUser returns the user of the server, which refuses root; nil: the present one.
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
