package clientport

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"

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
// certificate. That key must be the proof key, or be signed by it, as the key of the next secret is during a rotation.
func checkSecretProof(state tls.ConnectionState, key ed25519.PublicKey) SecretProof {
	switch {
	case state.NegotiatedProtocol != clusterurl.SecretProtocol:
		return ProofAbsent
	case len(key) > 0 && len(state.PeerCertificates) > 0 && isEndorsedBy(state.PeerCertificates[0], key):
		return ProofValid
	}
	return ProofInvalid
}

func isEndorsedBy(c *x509.Certificate, key ed25519.PublicKey) bool {
	return key.Equal(c.PublicKey) || ed25519.Verify(key, c.RawTBSCertificate, c.Signature)
}
