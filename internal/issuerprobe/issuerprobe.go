// Package issuerprobe lets a client find out whether a node can fetch the signing keys of a JWT issuer. The client cannot find that out
// by itself, because the node has its own network, CAs and flags.
//
// The client presents a probe as its credential. A probe has the form of a JWT, but no signature, so every node rejects it. Before
// that, the node fetches the issuer's keys as it does for a JWT with an unknown key, and its rejection has a cause that says how that went.
package issuerprobe

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
)

// The node's rejection of a probe wraps one of these errors. They travel as the causes of the wire protocol.
var (
	// ErrFetchFailed means that the node cannot fetch the keys. Clients of the oldest supported version search for this text.
	ErrFetchFailed = errors.New("failed to fetch the issuer's signing keys")
	// ErrNotCredential means that the node found no problem with the keys.
	ErrNotCredential = errors.New("a probe for an issuer's keys is not a credential")
)

// header is the encoded JWT header {"typ":"probe"}.
const header = "eyJ0eXAiOiJwcm9iZSJ9."

// New returns the probe for the issuer with this name and URL.
func New(name, url string) string {
	return fmt.Sprintf("%s%x.", header, sha256.Sum256([]byte(name+"/"+url)))
}

// Is reports whether a credential is a probe.
func Is(credential string) bool { return strings.HasPrefix(credential, header) }
