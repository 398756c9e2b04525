// Package secretfile rejects a secret's file that all users can read, and keeps a secret out of errors when a user has given the
// secret itself in place of the name of its file. The Python, Node and Java clients apply only the second rule.
package secretfile

import (
	"errors"
	"io/fs"
	"regexp"
)

// ErrNotAFileName means that a supposed file name is an access token, a JWT or PEM text, which may contain a private key.
var ErrNotAFileName = errors.New(
	"expected a file name, but got the token, key or certificate itself: write it to a file that only you can read")

// secretPattern matches an access token, also in a URL, a JWT, and PEM text, also in base64. Environment files can leave quotes.
var secretPattern = regexp.MustCompile(`(?s)^[\s"']*(Bearer\s+)?(conch_|eyJ|LS0tLS1).{50}|:conch_.{50}|-----(BEGIN|END)`)

// LooksLikeSecret reports whether a supposed file name must stay out of messages.
func LooksLikeSecret(name string) bool { return secretPattern.MatchString(name) }

// Redact returns [ErrNotAFileName] if err is the error of a file whose name looks like a secret. It returns any other err unchanged.
func Redact(err error) error {
	var failure *fs.PathError
	if errors.As(err, &failure) && LooksLikeSecret(failure.Path) {
		return ErrNotAFileName
	}
	return err
}

// tokenPattern matches the public start of an access token, and then as much of its secret as follows.
var tokenPattern = regexp.MustCompile(`(conch_[a-z2-7]{16}_)[a-z2-7][a-z2-7_]*`)

// RedactTokens returns text without the secrets of the access tokens in it. The IDs of the tokens remain.
func RedactTokens(text string) string { return tokenPattern.ReplaceAllString(text, "${1}...") }
