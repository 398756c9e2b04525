package sdk

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"

	"github.com/conch-lock/conch/internal/secretfile"
	"github.com/conch-lock/conch/internal/textfile"
)

// maxCredentialBytes limits the size of a credential file.
const maxCredentialBytes = 16 << 10

var (
	// credentialPattern matches an access token or a JWT. The client sends nothing else from a file, because a path below /proc
	// can come to name an unrelated file.
	credentialPattern = regexp.MustCompile(`^(conch_\w+|e[\w-]+\.[\w-]+\.[\w-]*)$`)
	// inheritedFilePattern matches the path under which conch passes the token of its URL to the commands that it runs.
	inheritedFilePattern = regexp.MustCompile(`^/proc/\d+/fd/\d+$`)
)

// readCredential reads a credential from a file. Its errors never include the file's content.
func readCredential(path string) (string, error) {
	f, err := os.Open(path)
	err = secretfile.Redact(err)
	if err != nil && inheritedFilePattern.MatchString(path) {
		return "", fmt.Errorf("cannot read the credential: %w: conch passes its access token only to processes of its own user, "+
			"and only until it exits: give this process its own CONCH_URL", err)
	}
	if errors.Is(err, os.ErrPermission) {
		return "", fmt.Errorf("cannot read the credential: %w: run as the file's owner, or change the owner with chown", err)
	}
	if err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	defer f.Close()
	if err := secretfile.CheckPrivate(path); err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxCredentialBytes+1))
	if err != nil {
		return "", fmt.Errorf("cannot read the credential: %w", err)
	}
	text := strings.TrimSpace(string(textfile.Decode(b)))
	if text == "" || len(b) > maxCredentialBytes {
		return "", fmt.Errorf("cannot read the credential: %s has %d bytes: it must contain one credential of at most %d bytes",
			path, len(b), maxCredentialBytes)
	}
	if !credentialPattern.MatchString(text) {
		return "", fmt.Errorf("cannot read the credential: %s contains neither an access token nor a JWT", path)
	}
	return text, nil
}

// credentialError means that the client could not obtain a credential to send.
type credentialError struct{ error }

func (e *credentialError) Unwrap() error { return e.error }

// Is makes the error match ErrUnauthenticated.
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
	case c.urlToken != nil:
		text = c.urlToken()
	}
	if err != nil || text == "" {
		return "", err
	}
	if conn != nil && !c.maySendSecret(conn) {
		return "", errors.New("refusing to send the credential to another machine in plain text: " +
			"use TLS (--cacert or CONCH_CACERT), or set PlainCredential (conch: --insecure)")
	}
	return text, nil
}

// maySendSecret reports whether a credential or password may be sent over conn.
func (c *Config) maySendSecret(conn net.Conn) bool {
	return c.TLS != nil || (c.GetTLS != nil && c.GetTLS() != nil) || c.PlainCredential || isLocalConn(conn)
}

// isLocalConn reports whether a connection stays on this machine: its remote address is a loopback address, or equals its local
// address. A non-TCP connection from Config.Dial also counts as local, because that function is responsible for securing it.
func isLocalConn(c net.Conn) bool {
	remote, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok || remote.IP.IsLoopback() {
		return true
	}
	local, ok := c.LocalAddr().(*net.TCPAddr)
	return ok && local.IP.Equal(remote.IP)
}
