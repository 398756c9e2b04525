package certificates

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/conch-lock/conch/internal/nodeuri"
	"github.com/conch-lock/conch/internal/textfile"
)

// CA is a self-signed certificate authority (CA), stored in a directory as NAME-ca.pem and NAME-ca.key.
type CA struct {
	dir  string
	now  time.Time
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

const (
	caLifetime = 10 * 365 * 24 * time.Hour
	// clockSkewAllowance is how far a certificate's validity starts in the past, so that machines with slow clocks accept it.
	clockSkewAllowance = time.Hour
)

// OpenCA reads the named CA from dir, and creates the CA if it does not exist.
func OpenCA(dir, name string, now time.Time) (*CA, error) {
	a, err := ReadCA(dir, name, now)
	if certFile, keyFile := caFiles(dir, name); errors.Is(err, fs.ErrNotExist) && !exists(certFile) {
		a = &CA{dir: dir, now: now}
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: "Conch authority for " + name}, NotAfter: now.Add(caLifetime),
			IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		}
		a.cert, a.key, err = a.createKeyPair(template, certFile, keyFile)
	}
	return a, err
}

func exists(file string) bool {
	_, err := os.Lstat(file)
	return err == nil
}

func caFiles(dir, name string) (certFile, keyFile string) {
	return filepath.Join(dir, name+"-ca.pem"), filepath.Join(dir, name+"-ca.key")
}

// ReadCA reads the named CA from dir.
func ReadCA(dir, name string, now time.Time) (*CA, error) {
	a := &CA{dir: dir, now: now}
	certFile, keyFile := caFiles(dir, name)
	text, err := textfile.Read(certFile)
	if err == nil {
		a.cert, err = parsePEM(text, x509.ParseCertificate)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certFile, err)
	}
	text, err = textfile.Read(keyFile)
	if err == nil {
		a.key, err = parsePEM(text, x509.ParseECPrivateKey)
	}
	if err == nil && !a.key.PublicKey.Equal(a.cert.PublicKey) {
		err = errors.New("the key does not match the CA certificate")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keyFile, err)
	}
	return a, nil
}

func parsePEM[T any](text []byte, read func([]byte) (T, error)) (x T, err error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return x, errors.New("not a PEM file")
	}
	return read(block.Bytes)
}

// IssueNode writes a node's certificate and key to NAME.pem and NAME.key. They serve both the client port and the peer port.
func (a *CA) IssueNode(cluster, name string, hosts []string, lifetime time.Duration) error {
	template := nodeTemplate(cluster, name, hosts)
	template.NotAfter = a.now.Add(lifetime)
	return a.issueLeaf(template, name)
}

// nodeTemplate returns the certificate of a node, without its validity period.
func nodeTemplate(cluster, name string, hosts []string) *x509.Certificate {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{nodeuri.New(cluster, name)},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return template
}

// IssueClient writes a client's certificate and key to NAME.pem and NAME.key. The certificate authenticates the identity
// cert/NAME.
func (a *CA) IssueClient(name string, lifetime time.Duration) error {
	return a.issueLeaf(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: a.now.Add(lifetime), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, name)
}

func (a *CA) issueLeaf(template *x509.Certificate, name string) error {
	_, _, err := a.createKeyPair(template, filepath.Join(a.dir, name+".pem"), filepath.Join(a.dir, name+".key"))
	return err
}

// createKeyPair generates a key, signs a certificate for it, and writes both files. The CA's own certificate is self-signed.
func (a *CA) createKeyPair(template *x509.Certificate, certFile, keyFile string) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	issuer, signer := a.cert, a.key
	if issuer == nil {
		issuer, signer = template, key
	}
	der, err := a.sign(template, issuer, signer, &key.PublicKey)
	if err != nil {
		return nil, nil, err
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	if err := writeNew(keyFile, "EC PRIVATE KEY", private, 0o600); err != nil {
		return nil, nil, err
	}
	if err := writeNew(certFile, "CERTIFICATE", der, 0o644); err != nil {
		_ = os.Remove(keyFile) // the original error is more useful
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}

// sign creates a certificate for a public key. The certificate expires no later than its issuer.
func (a *CA) sign(template, issuer *x509.Certificate, signer *ecdsa.PrivateKey, public any) (der []byte, err error) {
	template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, err
	}
	template.NotBefore = a.now.Add(-clockSkewAllowance)
	if template.NotAfter.After(issuer.NotAfter) {
		template.NotAfter = issuer.NotAfter
	}
	return x509.CreateCertificate(rand.Reader, template, issuer, public, signer)
}

// writeNew writes a PEM file, and fails if the file already exists.
func writeNew(path, kind string, der []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists: move or delete it to create a new one", path)
	}
	if err != nil {
		return err
	}
	err = pem.Encode(f, &pem.Block{Type: kind, Bytes: der})
	return errors.Join(err, f.Close())
}
