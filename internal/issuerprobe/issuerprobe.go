// Package issuerprobe lets a client find out whether a node can fetch the signing keys of a JWT issuer. The client cannot find that out
// by itself, because the node has its own network, CAs and flags.
//
// The client presents a probe as its credential. A probe has the form of a JWT, but no signature, so every node rejects it. Before
// that, the node fetches the issuer's keys as it does for a JWT with an unknown key, and its rejection reports a failure in the same words.
package issuerprobe

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// FetchFailed is part of the rejection if the node cannot fetch the keys. Clients search for this text, so it must not change.
const FetchFailed = "failed to fetch the issuer's signing keys"

// header is the encoded JWT header {"typ":"probe"}.
const header = "eyJ0eXAiOiJwcm9iZSJ9."

// New returns the probe for the issuer with this name and URL.
func New(name, url string) string {
	return fmt.Sprintf("%s%x.", header, sha256.Sum256([]byte(name+"/"+url)))
}

// Is reports whether a credential is a probe.
func Is(credential string) bool { return strings.HasPrefix(credential, header) }
