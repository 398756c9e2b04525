package certificates

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/cmd/conch/config"
)

// File is a PEM file and the flag that names it. Without a path there is none.
type File struct{ Flag, Path string }

// String returns the flag with its value.
func (f File) String() string { return f.Flag + " " + f.Path }

// Files are those of a set. Cert and Key go together.
type Files struct {
	Cert, Key   File
	Authorities File
	// Clients are the authorities that vouch for clients, which are asked for a certificate then.
	Clients File
	// Nodes: the nodes of a cluster show the certificate to each other.
	Nodes bool
	// Own says why a certificate is not that of this node; nil: it is not known.
	Own func(*x509.Certificate) error
}

// Set is what the files had when they were last good. Its methods may be called from
// any goroutine.
type Set struct {
	files Files
	now   atomic.Pointer[content]

	renewing sync.Mutex
}

// content is what the files had at one time.
type content struct {
	cert, key, authorities, clients []byte
	client, server, peer            *tls.Config
}

// Open reads the files.
func Open(files Files) (*Set, error) {
	s := &Set{files: files}
	c, err := s.read()
	if err != nil {
		return nil, err
	}
	s.now.Store(c)
	return s, nil
}

// Renew reads the files again and reports whether they have changed. With an error the
// set stays as it is.
func (s *Set) Renew() (changed bool, err error) {
	s.renewing.Lock()
	defer s.renewing.Unlock()
	c, err := s.read()
	if err != nil {
		return false, err
	}
	old := s.now.Load()
	if bytes.Equal(c.cert, old.cert) && bytes.Equal(c.key, old.key) && bytes.Equal(c.authorities, old.authorities) && bytes.Equal(c.clients, old.clients) {
		return false, nil
	}
	if err := s.usable(c); err != nil && s.usable(old) == nil {
		return false, err
	}
	s.now.Store(c)
	return true, nil
}

// Client is the newest configuration for connecting.
func (s *Set) Client() *tls.Config { return s.now.Load().client }

// Server is the newest configuration for accepting connections of clients, which need no
// certificate. It does not verify the one of a client: ClientCAs is for that.
func (s *Set) Server() *tls.Config { return s.now.Load().server }

// Peer is the newest configuration for accepting connections of nodes, which show theirs.
func (s *Set) Peer() *tls.Config { return s.now.Load().peer }

// read makes a content of the files as they are.
func (s *Set) read() (*content, error) {
	c := &content{
		client: &tls.Config{MinVersion: tls.VersionTLS12},
		server: &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1", "h2"}}, // in this order browsers and curl get JSON, and gRPC offers h2 alone
	}
	var err error
	if s.files.Cert.Path != "" {
		if c.cert, err = config.ReadText(s.files.Cert.Path); err == nil {
			c.key, err = config.ReadText(s.files.Key.Path)
		}
		if err == nil {
			err = whole(c.cert)
		}
		var pair tls.Certificate
		if err == nil {
			pair, err = tls.X509KeyPair(c.cert, c.key)
		}
		if err != nil {
			return nil, fmt.Errorf("%v, %v: %w", s.files.Cert, s.files.Key, err)
		}
		c.client.Certificates, c.server.Certificates = []tls.Certificate{pair}, []tls.Certificate{pair}
	}
	if s.files.Authorities.Path != "" {
		if c.authorities, c.client.RootCAs, err = s.files.Authorities.pool(); err != nil {
			return nil, err
		}
	}
	if s.files.Clients.Path != "" {
		if c.clients, c.server.ClientCAs, err = s.files.Clients.pool(); err != nil {
			return nil, err
		}
		c.server.ClientAuth = tls.RequestClientCert
	}
	c.peer = &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: c.server.Certificates,
		ClientCAs: c.client.RootCAs, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	return c, nil
}

// pool reads a file of authorities.
func (f File) pool() (text []byte, pool *x509.CertPool, err error) {
	if text, err = config.ReadText(f.Path); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", f.Flag, err)
	}
	if err := whole(text); err != nil {
		return nil, nil, fmt.Errorf("%v: %w", f, err)
	}
	pool = x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, nil, fmt.Errorf("%v: the file contains no PEM certificate", f)
	}
	return text, pool, nil
}

// whole refuses a PEM file that is being written: a block has no end.
func whole(text []byte) error {
	begun, complete := bytes.Count(text, []byte("-----BEGIN ")), 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		complete++
	}
	if complete < begun {
		return fmt.Errorf("the file is truncated: only %d of %d PEM blocks are complete", complete, begun)
	}
	return nil
}

// usable says why the other side would refuse the certificate at this time.
func (s *Set) usable(c *content) error {
	if len(c.client.Certificates) == 0 {
		return nil
	}
	pair, name, now := c.client.Certificates[0], s.files.Cert, time.Now()
	cert := pair.Leaf
	switch {
	case now.After(cert.NotAfter):
		return fmt.Errorf("%v: the certificate expired on %s", name, cert.NotAfter.Format(time.RFC3339))
	case now.Before(cert.NotBefore):
		return fmt.Errorf("%v: the certificate is not valid before %s", name, cert.NotBefore.Format(time.RFC3339))
	case !s.files.Nodes:
		return nil
	}
	if err := forNodes(cert); err != nil {
		return fmt.Errorf("%v: %w", name, err)
	}
	check := x509.VerifyOptions{Roots: c.client.RootCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, der := range pair.Certificate[1:] {
		if issuer, err := x509.ParseCertificate(der); err == nil {
			check.Intermediates.AddCert(issuer)
		}
	}
	_, err := cert.Verify(check)
	if err == nil && s.files.Own != nil {
		err = s.files.Own(cert)
	}
	if err != nil {
		return fmt.Errorf("%v: peers would reject the certificate: %w", name, err)
	}
	return nil
}

// ForNodes says why the certificate cannot be one between nodes, whatever the time.
func (s *Set) ForNodes() error {
	if err := forNodes(s.Client().Certificates[0].Leaf); err != nil {
		return fmt.Errorf("%v: %w", s.files.Cert, err)
	}
	return nil
}

func forNodes(cert *x509.Certificate) error {
	may := func(usage x509.ExtKeyUsage) bool {
		return len(cert.ExtKeyUsage) == 0 && len(cert.UnknownExtKeyUsage) == 0 ||
			slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
	}
	switch {
	case !may(x509.ExtKeyUsageClientAuth):
		return errors.New("the certificate lacks the extended key usage clientAuth: a node needs both serverAuth and clientAuth, because it also connects to its peers")
	case !may(x509.ExtKeyUsageServerAuth):
		return errors.New("the certificate lacks the extended key usage serverAuth: a node needs both serverAuth and clientAuth, because its peers connect to it")
	}
	return nil
}
