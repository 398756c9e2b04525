package certificates

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// secretBytes is the size of a cluster secret. The secret is random, because the CA's public key would let anybody test guesses.
const secretBytes = 32

// These prefixes mark the second secret during a rotation.
const (
	nextPrefix     = "next="
	previousPrefix = "previous="
)

// Secret is a parsed cluster secret. All nodes derive the same CA from it, and each node issues its own certificate at every start.
// The private keys exist only in memory.
//
// A node trusts only the current CA. During a rotation, the node has a second secret, and its certificate is valid under both: the
// newer CA signs the certificate, and the older CA signs the newer CA. The reverse would be unsafe. Anybody can collect a node's
// chain in a handshake, and a certificate for the older CA would make the older secret valid under the newer one for ever. The
// second secret is therefore marked as next or previous.
type Secret struct {
	current      *derivedCA
	newer, older *derivedCA // one of them is current; older is nil outside a rotation
}

// NewSecret returns the text of a random cluster secret.
func NewSecret() string {
	secret := make([]byte, secretBytes)
	_, _ = rand.Read(secret) // it never fails
	return hex.EncodeToString(secret)
}

// ParseSecret parses 64 hexadecimal digits. During a rotation, white space and one more secret with the prefix next= or previous=
// precede or follow them. The error never contains the text.
func ParseSecret(text string) (*Secret, error) {
	byPrefix := map[string]*derivedCA{}
	for word := range strings.FieldsSeq(strings.Trim(text, " \t\r\n\"'")) { // environment files can leave quotes
		digits := word[strings.IndexByte(word, '=')+1:]
		prefix := strings.TrimSuffix(word, digits)
		secret, err := hex.DecodeString(digits)
		if err != nil || len(secret) != secretBytes || (prefix != "" && prefix != nextPrefix && prefix != previousPrefix) {
			return nil, errors.New("the cluster secret must be the 64 hexadecimal digits that conch init or openssl rand -hex 32 created")
		}
		if byPrefix[prefix] != nil || len(byPrefix) == 2 {
			return nil, errSecretList
		}
		byPrefix[prefix], err = deriveCA(secret)
		if err != nil {
			return nil, err
		}
	}
	s := &Secret{current: byPrefix[""], newer: byPrefix[""], older: byPrefix[previousPrefix]}
	if next := byPrefix[nextPrefix]; next != nil {
		s.newer, s.older = next, s.current
	}
	switch {
	case len(byPrefix) == 0:
		return nil, errors.New("the cluster secret is empty")
	case s.current == nil:
		return nil, errSecretList
	case s.older != nil && s.older.key.Equal(s.newer.key):
		return nil, errors.New("the two cluster secrets of a rotation must differ: create the new one with openssl rand -hex 32")
	}
	return s, nil
}

var errSecretList = errors.New(
	"there must be exactly one current cluster secret; during a rotation, write the other one as next=SECRET or previous=SECRET")

// ClusterKey returns the public key of the current CA, as a cluster URL contains it.
func (s *Secret) ClusterKey() string { return clusterurl.Key(&s.current.key.PublicKey) }

// CA returns the self-signed certificate of the current CA as PEM text. The text is the same on every call and every node.
func (s *Secret) CA() []byte { return s.current.selfSigned }

// Issued is a node's certificate from a cluster secret, as PEM text.
type Issued struct {
	Chain, Key []byte
	CA         []byte // the CA that the node trusts
}

// nodeNotAfter ends the validity of a node's certificate. Expiry would protect nothing, because the CA's key is on the same machine.
// The time is in the year 9999 in every time zone, as JSON requires.
var nodeNotAfter = time.Date(9999, time.July, 1, 0, 0, 0, 0, time.UTC)

// IssueNode creates a key and a certificate for both ports of a node. The certificate is also valid for loopback, and for the name
// that clients with a cluster URL verify.
func (s *Secret) IssueNode(cluster, name string, hosts []string) (*Issued, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, err
	}
	template := nodeTemplate(cluster, name, append([]string{clusterurl.ServerName, "localhost", "127.0.0.1", "::1"}, hosts...))
	template.NotBefore, template.NotAfter = s.newer.anchor.NotBefore, nodeNotAfter
	chain, err := s.newer.sign(template, &key.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("cannot issue the certificate of node %s: %w", name, err)
	}
	if s.older != nil {
		crossSigned, err := s.older.sign(s.newer.anchor, &s.newer.key.PublicKey)
		if err != nil {
			return nil, err
		}
		chain = append(chain, crossSigned...)
	}
	return &Issued{Chain: chain, Key: pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private}), CA: s.CA()}, nil
}

// derivedCA is the CA of one secret.
type derivedCA struct {
	key        *ecdsa.PrivateKey
	anchor     *x509.Certificate  // the certificate that clients build from the cluster key
	selfSigned []byte             // the anchor with a valid signature, as PEM text
	proofKey   ed25519.PrivateKey // see [Secret.ProofConfig]
}

// deriveCA returns the CA of a secret. Every cluster URL contains the result, so the derivation must never change.
func deriveCA(secret []byte) (*derivedCA, error) {
	ca := &derivedCA{}
	for attempt := 0; ca.key == nil; attempt++ {
		scalar, err := hkdf.Key(sha256.New, secret, nil, fmt.Sprint("conch ca ", attempt), secretBytes)
		if err != nil {
			return nil, err
		}
		ca.key, _ = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar) // one scalar in four billion is out of range
	}
	var err error
	ca.proofKey, err = deriveProofKey(secret)
	if err != nil {
		return nil, err
	}
	ca.anchor, err = clusterurl.Anchor(clusterurl.Key(&ca.key.PublicKey))
	if err != nil {
		return nil, err
	}
	ca.selfSigned, err = ca.sign(ca.anchor, &ca.key.PublicKey)
	return ca, err
}

// sign returns a certificate for a public key as PEM text. The serial number follows from the key, and the signature is deterministic
// (RFC 6979), because browsers reject two different certificates with the same issuer and serial number.
func (ca *derivedCA) sign(template *x509.Certificate, public *ecdsa.PublicKey) ([]byte, error) {
	serial := sha256.Sum256([]byte(clusterurl.Key(public)))
	numbered := *template
	numbered.SerialNumber = new(big.Int).SetBytes(serial[:15])
	der, err := x509.CreateCertificate(nil, &numbered, ca.anchor, public, ca.key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
