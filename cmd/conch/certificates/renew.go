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

	"github.com/conch-lock/conch/cmd/conch/config"
)

// Renewed is a certificate with a new end.
type Renewed struct {
	File string    `json:"file"`
	Name string    `json:"name"` // of the node or client
	Node bool      `json:"node"`
	Ends time.Time `json:"ends"`
	// Cut: it ends earlier than was asked for, with its authority.
	Cut bool `json:"ends_with_authority,omitempty"`
}

// ErrNothing is returned by [Renew] for a folder without certificates of its authorities.
var ErrNothing = errors.New("nothing to renew: the directory must contain a certificate and the key of the CA that signed it")

// Renew makes each certificate in a folder anew that an authority there has signed. It keeps its names and its key, so that
// only the certificate has to be brought to its node or client, and no secret. lifetime is how long it is valid; 0: as long
// as before. The error names each certificate that was left as it is; the list has the others.
func Renew(dir string, lifetime time.Duration, now time.Time) (list []Renewed, err error) {
	files, left := readFolder(dir)
	keys := false
	for _, of := range []string{"nodes", "clients"} {
		certFile, keyFile := authorityFiles(dir, of)
		i := slices.IndexFunc(files, func(f pemFile) bool { return f.name == certFile })
		if i < 0 {
			continue
		}
		keys = keys || exists(keyFile)
		a, unusable := ReadAuthority(dir, of, now)
		if errors.Is(unusable, fs.ErrNotExist) {
			unusable = fmt.Errorf("%s is missing", keyFile)
		} else if unusable == nil && !now.Before(a.cert.NotAfter) {
			unusable = fmt.Errorf("the CA %s has expired: create a new one with conch certs create in another directory", certFile)
		}
		for _, f := range files {
			if f.cert.IsCA || f.cert.CheckSignatureFrom(files[i].cert) != nil {
				continue // something else
			}
			r, err := Renewed{}, unusable
			if err == nil {
				r, err = a.renew(f, lifetime)
			}
			if err != nil {
				left = errors.Join(left, fmt.Errorf("cannot renew %s: %w", f.name, err))
				continue
			}
			r.Node = of == "nodes"
			list = append(list, r)
		}
	}
	if len(list) == 0 && (left == nil || !keys && len(files) > 0) {
		return nil, ErrNothing
	}
	return list, left
}

// pemFile is a file with a certificate. It may have more, such as a key and the authority.
type pemFile struct {
	name   string
	blocks []*pem.Block
	first  int // the block of cert
	cert   *x509.Certificate
}

// readFolder returns the .pem files that have a certificate. The error names those that cannot be read.
func readFolder(dir string) (files []pemFile, unread error) {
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
	text, err := config.ReadText(name)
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
	if f.first = slices.IndexFunc(f.blocks, func(b *pem.Block) bool { return b.Type == "CERTIFICATE" }); f.first < 0 {
		return f, nil
	}
	if f.cert, err = x509.ParseCertificate(f.blocks[f.first].Bytes); err != nil {
		return f, fmt.Errorf("%s: %w", name, err)
	}
	return f, nil
}

// renew replaces the certificate in its file, and keeps all else.
func (a *Authority) renew(f pemFile, lifetime time.Duration) (Renewed, error) {
	old := f.cert
	if lifetime == 0 {
		lifetime = old.NotAfter.Sub(old.NotBefore) - backdated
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
		if i == f.first {
			block = &pem.Block{Type: block.Type, Bytes: der}
		}
		text.Write(pem.EncodeToMemory(block))
	}
	r := Renewed{File: f.name, Name: old.Subject.CommonName, Ends: template.NotAfter, Cut: template.NotAfter.Before(a.now.Add(lifetime))}
	return r, replace(f.name, text.Bytes())
}

// replace gives a file another content, with the same permissions. The old one stays until the new one is complete.
func replace(file string, content []byte) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	next, err := os.CreateTemp(filepath.Dir(file), ".renewed-")
	if err != nil {
		return err
	}
	_, err = next.Write(content)
	if err = errors.Join(err, next.Chmod(info.Mode().Perm()), next.Sync(), next.Close()); err == nil {
		err = os.Rename(next.Name(), file)
	}
	if err != nil {
		_ = os.Remove(next.Name()) // the first error counts
	}
	return err
}
