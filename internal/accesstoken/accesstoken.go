// Package accesstoken formats and parses access tokens, the secrets with which clients authenticate to a cell. A token has the
// form conch_ID_SECRET_CHECK.
//
// The client generates the secret and sends the cell only the ID and the hash, so that the secret appears in no log or snapshot.
// The checksum detects truncated or mistyped tokens, and lets secret scanners avoid false positives.
package accesstoken

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"hash/crc32"
	"strings"
)

// Token is an access token.
type Token struct {
	id     [10]byte
	secret [32]byte
}

// Random is the number of random bytes needed to create a token.
const Random = 42

// New creates a token from random bytes.
func New(random [Random]byte) Token {
	return Token{id: [10]byte(random[:10]), secret: [32]byte(random[10:])}
}

const prefix = "conch_"

var (
	alphabet = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

	errMalformed = errors.New("the credential must be an access token (conch_ID_SECRET_CHECK) or a JWT: check the credential file")
	// errBadChecksum means that the token has the right form but a wrong checksum.
	errBadChecksum = errors.New("the access token is incomplete or mistyped: its checksum does not match")
)

// ID returns the token's public identifier, which is not secret.
func (t Token) ID() string { return alphabet.EncodeToString(t.id[:]) }

// Hash returns the SHA-256 hash of the secret.
func (t Token) Hash() [sha256.Size]byte { return sha256.Sum256(t.secret[:]) }

// String returns the token's ID without its secret, so that the secret cannot be logged by mistake.
func (t Token) String() string { return "access token " + t.ID() }

// GoString returns the same text as String, so that %#v does not print the secret.
func (t Token) GoString() string { return t.String() }

// Reveal returns the full text of the token, including its secret.
func (t Token) Reveal() string {
	text := prefix + t.ID() + "_" + alphabet.EncodeToString(t.secret[:])
	return text + "_" + checksum(text)
}

func checksum(text string) string {
	sum := crc32.ChecksumIEEE([]byte(text))
	return alphabet.EncodeToString([]byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
}

// Is reports whether text looks like an access token and not like another credential.
func Is(text string) bool { return strings.HasPrefix(text, prefix) }

// Parse parses the text of a token. Its errors never quote the input.
func Parse(text string) (t Token, err error) {
	parts := strings.Split(text, "_")
	if len(parts) != 4 || !Is(text) {
		return t, errMalformed
	}
	if parts[3] != checksum(text[:len(text)-len(parts[3])-1]) {
		return t, errBadChecksum
	}
	id, err := alphabet.DecodeString(parts[1])
	secret, err2 := alphabet.DecodeString(parts[2])
	if err != nil || err2 != nil || len(id) != len(t.id) || len(secret) != len(t.secret) {
		return t, errMalformed
	}
	t = Token{[10]byte(id), [32]byte(secret)}
	if t.Reveal() != text { // reject non-canonical base32, in which unused bits are set
		return Token{}, errMalformed
	}
	return t, nil
}
