package sso

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/filelock"
)

// File is the path of a saved login, and holds the token that commands send to the cell. A single sign-on login has a second
// file beside it with the renewal data. Processes hold a file lock while they change a login, and read without the lock.
type File string

const (
	renewalSuffix = ".sso"
	lockSuffix    = ".lock"
	// lockTimeout is how long a login or logout waits for another process, which may be in the middle of a renewal.
	lockTimeout = 3 * requestTimeout
)

// IsSSO reports whether the file holds a single sign-on login.
func (f File) IsSSO() bool {
	_, err := os.Stat(string(f) + renewalSuffix)
	return err == nil
}

// Save replaces the saved login with a single sign-on login.
func (f File) Save(ctx context.Context, l *Login) error {
	return f.withLock(ctx, func() error { return f.write(l) })
}

// SaveToken replaces the saved login with an access token. It returns the single sign-on login that it replaced, or nil.
func (f File) SaveToken(ctx context.Context, token string) (replaced *Login, err error) {
	err = f.withLock(ctx, func() error {
		replaced, _ = f.read() // a damaged login is replaced too
		return cmp.Or(writeSecret(string(f), token), removeIfExists(string(f)+renewalSuffix))
	})
	return replaced, err
}

// Remove deletes the saved login, and returns it. The result is nil if the login was unreadable.
func (f File) Remove(ctx context.Context) (removed *Login, err error) {
	err = f.withLock(ctx, func() error {
		removed, _ = f.read() // a damaged login is removed too
		err := cmp.Or(removeIfExists(string(f)+renewalSuffix), removeIfExists(string(f)))
		_ = os.Remove(string(f) + lockSuffix) // Windows cannot remove an open file, and a leftover lock file is harmless
		return err
	})
	return removed, err
}

// withLock calls change while it holds the login's file lock.
func (f File) withLock(ctx context.Context, change func() error) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	lock, err := filelock.Lock(ctx, string(f)+lockSuffix)
	if err != nil {
		return err
	}
	defer lock.Close()
	return change()
}

// read returns the saved login. Without renewal data, only its Token is set.
func (f File) read() (*Login, error) {
	l := &Login{}
	renewal, err := readSecret(string(f) + renewalSuffix)
	if err == nil {
		err = json.Unmarshal([]byte(renewal), l)
		if err != nil {
			return nil, fmt.Errorf("%s is damaged; run conch login --sso again: %w", f+renewalSuffix, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l.Token, err = readSecret(string(f))
	if err != nil {
		return nil, err
	}
	return l, nil
}

// write saves a login. It writes the token first, and read reads the token last, so that a reader never combines a new expiry
// time with an old token.
func (f File) write(l *Login) error {
	if err := writeSecret(string(f), l.Token); err != nil {
		return err
	}
	return f.writeRenewalData(l)
}

func (f File) writeRenewalData(l *Login) error {
	renewal, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return writeSecret(string(f)+renewalSuffix, string(renewal))
}

func readSecret(path string) (string, error) {
	var text []byte
	err := retryOnWindows(func() (err error) {
		text, err = os.ReadFile(path)
		return err
	})
	return strings.TrimSpace(string(text)), err
}

// writeSecret atomically replaces the file at path with a file that only its owner can read.
func writeSecret(path, text string) error {
	f, err := os.CreateTemp(filepath.Dir(path), "new-*") // CreateTemp uses mode 0600
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, text)
	err = cmp.Or(err, f.Close())
	if err == nil {
		err = retryOnWindows(func() error { return os.Rename(f.Name(), path) })
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the original error is more useful
	}
	return err
}

func removeIfExists(path string) error {
	if err := retryOnWindows(func() error { return os.Remove(path) }); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// retryOnWindows retries a failed file operation for half a second on Windows, where a file cannot be replaced or removed while
// another process reads it.
func retryOnWindows(operation func() error) error {
	for attempt := 1; ; attempt++ {
		err := operation()
		if runtime.GOOS != "windows" || err == nil || errors.Is(err, fs.ErrNotExist) || attempt == 25 {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
