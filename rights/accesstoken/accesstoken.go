// Package accesstoken spells access tokens, the secrets by which clients of a cell identify
// themselves: conch_ID_SECRET_CHECK.
//
// The client draws the secret and tells the cell only the ID and the hash, so that the secret is
// in no log and no snapshot. The check finds tokens that were cut or mistyped, and lets scanners
// for leaked secrets be sure.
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

// Random is how many random bytes a token is made of.
const Random = 42

// New makes a token of random bytes.
func New(random [Random]byte) Token {
	return Token{id: [10]byte(random[:10]), secret: [32]byte(random[10:])}
}

const prefix = "conch_"

var (
	alphabet = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

	errForm = errors.New("the credential must be an access token (conch_ID_SECRET_CHECK) or a JWT: check the credential file")
	// errCheck means that the form is right.
	errCheck = errors.New("the access token is incomplete or mistyped: its checksum does not match")
)

// ID names the token. It is not secret.
func (t Token) ID() string { return alphabet.EncodeToString(t.id[:]) }

// Hash is the SHA-256 of the secret.
func (t Token) Hash() [sha256.Size]byte { return sha256.Sum256(t.secret[:]) }

// String names the token without its secret, so that no log gets it by mistake.
func (t Token) String() string { return "access token " + t.ID() }

// GoString is String.
func (t Token) GoString() string { return t.String() }

// Reveal is the whole token as text.
func (t Token) Reveal() string {
	text := prefix + t.ID() + "_" + alphabet.EncodeToString(t.secret[:])
	return text + "_" + check(text)
}

func check(text string) string {
	sum := crc32.ChecksumIEEE([]byte(text))
	return alphabet.EncodeToString([]byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
}

// Is reports whether text looks like an access token and not like another credential.
func Is(text string) bool { return strings.HasPrefix(text, prefix) }

// Parse reads a token. An error does not repeat any part of it.
func Parse(text string) (t Token, err error) {
	parts := strings.Split(text, "_")
	if len(parts) != 4 || !Is(text) {
		return t, errForm
	}
	if parts[3] != check(text[:len(text)-len(parts[3])-1]) {
		return t, errCheck
	}
	id, err := alphabet.DecodeString(parts[1])
	secret, err2 := alphabet.DecodeString(parts[2])
	if err != nil || err2 != nil || len(id) != len(t.id) || len(secret) != len(t.secret) {
		return t, errForm
	}
	t = Token{[10]byte(id), [32]byte(secret)}
	if t.Reveal() != text { // unused bits of a part were set
		return Token{}, errForm
	}
	return t, nil
}
