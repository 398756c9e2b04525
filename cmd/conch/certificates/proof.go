package certificates

import (
	"cmp"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// A client proves the cluster secret by signing the TLS handshake with a key that is derived from the secret. The node compares the
// public key with its own copy, and verifies no chain. The key is unrelated to the CA's key, so no certificate of any CA can pass.

// deriveProofKey returns the key that proves a secret. Clients and nodes of different versions must agree on the derivation.
func deriveProofKey(secret []byte) (ed25519.PrivateKey, error) {
	seed, err := hkdf.Key(sha256.New, secret, nil, "conch administrator", ed25519.SeedSize)
	if err != nil {
		return nil, err
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// ProofKey returns the public key with which a client proves the current secret.
func (s *Secret) ProofKey() ed25519.PublicKey { return s.current.proofKey.Public().(ed25519.PublicKey) }

// errProofNotRequested means that a node has the cluster secret, but has not asked for its proof.
var errProofNotRequested = errors.New("the node does not accept the cluster secret as a credential: " +
	"set CONCH_URL to a URL from conch access, or run the command on the node without --endpoints")

// ProofConfig returns the TLS configuration of a client that proves the current secret. The client trusts only the nodes that have
// this secret, and fails instead of continuing without an identity. If the secret has a previous one, that secret's key signs the
// certificate, so that the nodes which have not been restarted with the new secret accept the proof too. As for a node's certificate, the
// newer secret never signs for the older one.
func (s *Secret) ProofConfig() (*tls.Config, error) {
	cfg, err := clusterurl.TLS(s.ClusterKey())
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)} // Only the public key and the signature count.
	der, err := x509.CreateCertificate(rand.Reader, template, template, s.ProofKey(), cmp.Or(s.older, s.current).proofKey)
	if err != nil {
		return nil, err
	}
	cfg.MinVersion, cfg.NextProtos = tls.VersionTLS13, []string{clusterurl.SecretProtocol}
	cfg.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: s.current.proofKey}}
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != clusterurl.SecretProtocol {
			return errProofNotRequested
		}
		return nil
	}
	return cfg, nil
}

// proofServerConfig returns the client port's configuration for the clients that offer a proof. Other clients must not get it, because
// a browser would ask its user for a certificate. Without session tickets, every connection needs a new signature.
func proofServerConfig(issued tls.Certificate) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{issued}, NextProtos: []string{clusterurl.SecretProtocol},
		ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
	}
}
