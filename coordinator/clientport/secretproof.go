package clientport

import (
	"crypto/ed25519"
	"crypto/tls"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// SecretProof says whether a client has proved the cluster secret in its TLS handshake.
type SecretProof uint8

// These are the outcomes of a handshake. An invalid proof does not fail the handshake, so that the client gets a readable error.
const (
	ProofAbsent SecretProof = iota
	ProofValid
	ProofInvalid
)

// SecretProof returns the outcome of the connection's handshake.
func (c *Conn) SecretProof() SecretProof { return c.secretProof }

// checkSecretProof inspects a complete handshake, in which package tls has verified that the client has the private key of its first
// certificate. Nothing else in that certificate counts.
func checkSecretProof(state tls.ConnectionState, key ed25519.PublicKey) SecretProof {
	switch {
	case state.NegotiatedProtocol != clusterurl.SecretProtocol:
		return ProofAbsent
	case len(key) > 0 && len(state.PeerCertificates) > 0 && key.Equal(state.PeerCertificates[0].PublicKey):
		return ProofValid
	}
	return ProofInvalid
}
