package certificates

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conch-lock/conch/cmd/conch/atomicfile"
	"github.com/conch-lock/conch/internal/textfile"
)

// Renewed describes a certificate that [Renew] has renewed.
type Renewed struct {
	File    string    `json:"file"`
	Name    string    `json:"name"` // the name of the node or client
	IsNode  bool      `json:"node"`
	Expires time.Time `json:"ends"`
	// ExpiresWithCA is true if the CA's own expiry shortened the requested lifetime.
	ExpiresWithCA bool `json:"ends_with_authority,omitempty"`
}

// ErrNothingToRenew is returned by [Renew] if the directory has no certificate together with the key of its CA.
var ErrNothingToRenew = errors.New("nothing to renew: the directory must contain a certificate and the key of the CA that signed it")

// Renew reissues each certificate in dir that a CA in dir has signed. A certificate keeps its names and its key, so no secret
// has to be copied to its node or client. A lifetime of 0 keeps the previous lifetime. The list has the renewed certificates,
// and the error names the certificates that could not be renewed.
func Renew(dir string, lifetime time.Duration, now time.Time) (list []Renewed, err error) {
	files, left := readCertificateDir(dir)
	keys := false
	for _, of := range []string{"nodes", "clients"} {
		certFile, keyFile := caFiles(dir, of)
		i := slices.IndexFunc(files, func(f pemFile) bool { return f.name == certFile })
		if i < 0 {
			continue
		}
		keys = keys || exists(keyFile)
		a, unusable := ReadCA(dir, of, now)
		if errors.Is(unusable, fs.ErrNotExist) {
			unusable = fmt.Errorf("%s is missing", keyFile)
		} else if unusable == nil && !now.Before(a.cert.NotAfter) {
			unusable = fmt.Errorf("the CA %s has expired: create a new one with conch certs create in another directory", certFile)
		}
		for _, f := range files {
			if f.cert.IsCA || f.cert.CheckSignatureFrom(files[i].cert) != nil {
				continue // skip CA certificates, and certificates that another CA signed
			}
			r, err := Renewed{}, unusable
			if err == nil {
				r, err = a.renew(f, lifetime)
			}
			if err != nil {
				left = errors.Join(left, fmt.Errorf("cannot renew %s: %w", f.name, err))
				continue
			}
			r.IsNode = of == "nodes"
			list = append(list, r)
		}
	}
	if len(list) == 0 && (left == nil || (!keys && len(files) > 0)) {
		return nil, ErrNothingToRenew
	}
	return list, left
}

// pemFile is a PEM file that contains a certificate. It may also contain other blocks, such as a key or the CA.
type pemFile struct {
	name      string
	blocks    []*pem.Block
	certIndex int // the index of cert in blocks
	cert      *x509.Certificate
}

// readCertificateDir returns the .pem files in dir that contain a certificate. The error names the unreadable files.
func readCertificateDir(dir string) (files []pemFile, unread error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".pem" || e.IsDir() {
			continue
		}
		f, err := readPEM(filepath.Join(dir, e.Name()))
		if err != nil {
			unread = errors.Join(unread, err)
		} else if f.cert != nil {
			files = append(files, f)
		}
	}
	return files, unread
}

func readPEM(name string) (f pemFile, err error) {
	text, err := textfile.Read(name)
	if err != nil {
		return f, err
	}
	f.name = name
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		f.blocks = append(f.blocks, block)
	}
	if len(f.blocks) == 0 {
		return f, fmt.Errorf("%s: not a PEM file", name)
	}
	f.certIndex = slices.IndexFunc(f.blocks, func(b *pem.Block) bool { return b.Type == "CERTIFICATE" })
	if f.certIndex < 0 {
		return f, nil
	}
	f.cert, err = x509.ParseCertificate(f.blocks[f.certIndex].Bytes)
	if err != nil {
		return f, fmt.Errorf("%s: %w", name, err)
	}
	return f, nil
}

// renew replaces the certificate in a PEM file, and keeps the file's other blocks.
func (a *CA) renew(f pemFile, lifetime time.Duration) (Renewed, error) {
	old := f.cert
	if lifetime == 0 {
		lifetime = old.NotAfter.Sub(old.NotBefore) - clockSkewAllowance
	}
	template := &x509.Certificate{
		Subject: old.Subject, NotAfter: a.now.Add(lifetime), KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage,
		URIs: old.URIs, DNSNames: old.DNSNames, IPAddresses: old.IPAddresses,
	}
	der, err := a.sign(template, a.cert, a.key, old.PublicKey)
	if err != nil {
		return Renewed{}, err
	}
	var text bytes.Buffer
	for i, block := range f.blocks {
		if i == f.certIndex {
			block = &pem.Block{Type: block.Type, Bytes: der}
		}
		text.Write(pem.EncodeToMemory(block))
	}
	r := Renewed{
		File:          f.name,
		Name:          old.Subject.CommonName,
		Expires:       template.NotAfter,
		ExpiresWithCA: template.NotAfter.Before(a.now.Add(lifetime)),
	}
	return r, atomicfile.Replace(f.name, text.Bytes())
}
