package sdk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"

	"github.com/conch-lock/conch/rights/accesstoken"
)

// maxCredential is the longest credential in bytes.
const maxCredential = 16 << 10

// readCredential reads the file with a credential. Errors do not repeat what is in it.
func readCredential(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil && isCredential(path) {
		return "", errors.New("cannot read the credential: expected a file name, but got the credential itself: write it to a file that only you can read")
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	if open := info.Mode().Perm() & 0o007; runtime.GOOS != "windows" && info.Mode().IsRegular() && open != 0 && (open != 0o004 || !isHandedOut(path, f)) {
		return "", fmt.Errorf("cannot read the credential: %s is readable or writable by all users: run chmod 600 %[1]s", path)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxCredential+1))
	if err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	if bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff")) {
		return "", fmt.Errorf("cannot read the credential: %s is UTF-16 text, as PowerShell writes it: save it as UTF-8", path)
	}
	text := strings.TrimSpace(strings.TrimPrefix(string(b), "\ufeff")) // some editors begin a file with this mark
	if text == "" || len(b) > maxCredential {
		return "", fmt.Errorf("cannot read the credential: %s has %d bytes: it must contain one credential of at most %d bytes", path, len(b), maxCredential)
	}
	return text, nil
}

// isCredential reports whether the name of a file is an access token or a signed token (JWT), which no error may repeat.
func isCredential(path string) bool {
	return len(path) > 60 && (accesstoken.Is(path) || strings.HasPrefix(path, "eyJ"))
}

// credentialError means that the client has no credential to show.
type credentialError struct{ error }

func (e *credentialError) Unwrap() error { return e.error }

// Is finds ErrUnauthenticated.
func (e *credentialError) Is(target error) bool { return target == ErrUnauthenticated }

// Credential returns the configured credential, or "" if there is none. It fails if conn leads to another machine
// without TLS, unless PlainCredential is set. conn may be nil.
//
// Use it to fill the "Authorization: Bearer" header of your own HTTP requests. A [Client] sends the credential
// automatically.
func (c *Config) Credential(conn net.Conn) (text string, err error) {
	switch {
	case c.GetCredential != nil:
		text, err = c.GetCredential()
	case c.CredentialFile != "":
		text, err = readCredential(c.CredentialFile)
	}
	if err != nil || text == "" {
		return "", err
	}
	if conn != nil && !c.mayShow(conn) {
		return "", errors.New("refusing to send the credential to another machine in plain text: use TLS, or set PlainCredential (conch: --insecure)")
	}
	return text, nil
}

// mayShow reports whether a secret may go over a connection.
func (c *Config) mayShow(conn net.Conn) bool {
	return c.TLS != nil || c.GetTLS != nil && c.GetTLS() != nil || c.PlainCredential || isNear(conn)
}

// isNear reports whether a connection stays on this machine: it ends at a loopback address, or at the address at which it
// begins. A connection of Config.Dial that is not TCP counts as such: the function that made it is responsible for its
// secrecy.
func isNear(c net.Conn) bool {
	there, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok || there.IP.IsLoopback() {
		return true
	}
	here, ok := c.LocalAddr().(*net.TCPAddr)
	return ok && here.IP.Equal(there.IP)
}
