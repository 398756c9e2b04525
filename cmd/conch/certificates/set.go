package certificates

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/textfile"
)

// File is the path of a PEM file and the flag that sets it. An empty Path means that no file is configured.
type File struct{ Flag, Path string }

// String returns the flag with its value.
func (f File) String() string { return f.Flag + " " + f.Path }

// Files lists the PEM files of a [Set]. Cert and Key must be set together.
type Files struct {
	Cert, Key File
	RootCAs   File
	// ClientCAs is the CA file that verifies client certificates. If it is set, the server requests a certificate from clients.
	ClientCAs File
	// Issued is the certificate from a cluster secret, or nil. Its CA is trusted beside RootCAs. If Cert is set too, only
	// clients with a cluster key get this certificate.
	Issued *Issued
	// ForPeers is true if nodes present the certificate to each other.
	ForPeers bool
	// CheckOwner returns an error if a certificate does not belong to this node. If it is nil, the check is skipped.
	CheckOwner func(*x509.Certificate) error
}

// Set holds the TLS configurations from the last valid version of its files. It is safe for concurrent use.
type Set struct {
	files   Files
	current atomic.Pointer[loadedFiles]

	problem atomic.Pointer[error] // see Problem

	reloadMu   sync.Mutex
	wasUsable  bool // some version of the files has passed checkUsable
	lastFailed bool // the previous reload has found a problem
}

// loadedFiles holds one version of a Set's files, and the TLS configurations built from that version.
type loadedFiles struct {
	cert, key, rootCAs, clientCAs []byte
	client, server, peer          *tls.Config
	parsedClientCAs               []*x509.Certificate
}

// Open loads the files into a new Set.
func Open(files Files) (*Set, error) {
	s := &Set{files: files}
	c, err := s.read()
	if err != nil {
		return nil, err
	}
	s.current.Store(c)
	s.wasUsable = s.checkUsable(c) == nil
	return s, nil
}

// Reload rereads the files, and reports whether they have changed. After an error, the set keeps its previous certificates.
func (s *Set) Reload() (changed bool, err error) {
	s.reloadMu.Lock()
	defer s.reloadMu.Unlock()
	changed, err = s.reload()
	problem := err
	if problem == nil { // unusable files are loaded if the previous certificate has become unusable too
		unusable := s.checkUsable(s.current.Load())
		s.wasUsable = s.wasUsable || unusable == nil
		if s.wasUsable {
			problem = unusable
		}
	}
	if problem == nil || s.lastFailed {
		s.problem.Store(&problem)
	}
	s.lastFailed = problem != nil
	return changed, err
}

// Problem returns why a node could not work with the files that are on disk now, or nil. A problem counts once two reloads in a row
// have failed, because a tool may replace the files one at a time.
func (s *Set) Problem() error {
	if problem := s.problem.Load(); problem != nil {
		return *problem
	}
	return nil
}

// CheckFiles is like [Set.Problem], but reads the files now, and reports even a problem that may pass.
func (s *Set) CheckFiles() error {
	s.reloadMu.Lock()
	defer s.reloadMu.Unlock()
	c, err := s.read()
	if err != nil || !s.wasUsable {
		return err
	}
	return s.checkUsable(c)
}

func (s *Set) reload() (changed bool, err error) {
	c, err := s.read()
	if err != nil {
		return false, err
	}
	old := s.current.Load()
	if bytes.Equal(c.cert, old.cert) && bytes.Equal(c.key, old.key) && bytes.Equal(c.rootCAs, old.rootCAs) &&
		bytes.Equal(c.clientCAs, old.clientCAs) {
		return false, nil
	}
	if err := s.checkUsable(c); err != nil && s.checkUsable(old) == nil {
		return false, err
	}
	s.current.Store(c)
	return true, nil
}

// ClientConfig returns the current TLS configuration for outgoing connections.
func (s *Set) ClientConfig() *tls.Config { return s.current.Load().client }

// ServerConfig returns the current TLS configuration for the client port. Client certificates are optional, and the handshake
// does not verify them: the caller must check them against ClientCAs.
func (s *Set) ServerConfig() *tls.Config { return s.current.Load().server }

// ClientCAs returns the current CAs that verify client certificates.
func (s *Set) ClientCAs() []*x509.Certificate { return s.current.Load().parsedClientCAs }

// PeerConfig returns the current TLS configuration for the peer port, which requires and verifies certificates.
func (s *Set) PeerConfig() *tls.Config { return s.current.Load().peer }

// read loads the current contents of the files.
func (s *Set) read() (*loadedFiles, error) {
	c := &loadedFiles{
		client: &tls.Config{MinVersion: tls.VersionTLS12},
		// With this order, browsers and curl get HTTP/1.1 and JSON; gRPC clients offer only h2.
		server: &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1", "h2"}},
	}
	var err error
	if s.files.Cert.Path != "" {
		c.cert, err = textfile.Read(s.files.Cert.Path)
		if err == nil {
			c.key, err = textfile.Read(s.files.Key.Path)
		}
		if err == nil {
			err = checkCompletePEM(c.cert)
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
	if s.files.RootCAs.Path != "" {
		c.rootCAs, c.client.RootCAs, err = s.files.RootCAs.readCertPool()
		if err != nil {
			return nil, err
		}
	}
	if s.files.ClientCAs.Path != "" {
		c.clientCAs, c.server.ClientCAs, err = s.files.ClientCAs.readCertPool()
		if err != nil {
			return nil, err
		}
		c.server.ClientAuth = tls.RequestClientCert
		c.parsedClientCAs = parseCertificates(c.clientCAs)
	}
	if s.files.Issued != nil {
		if err := c.addIssued(s.files.Issued); err != nil {
			return nil, err
		}
	}
	c.server.RootCAs = c.client.RootCAs // A server verifies nothing with them, but watches the expiry of its own chain.
	c.peer = &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: c.server.Certificates,
		ClientCAs: c.client.RootCAs, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	return c, nil
}

// addIssued trusts the CA of a cluster secret, and uses the secret's certificate. If the files have a certificate, the secret's
// certificate serves only clients with a cluster key. The server's other settings must be complete, because addIssued copies them.
func (c *loadedFiles) addIssued(issued *Issued) error {
	c.client.RootCAs = cmp.Or(c.client.RootCAs, x509.NewCertPool())
	c.client.RootCAs.AppendCertsFromPEM(issued.CA)
	pair, err := tls.X509KeyPair(issued.Chain, issued.Key)
	if err != nil {
		return err
	}
	if c.cert == nil {
		c.client.Certificates, c.server.Certificates = []tls.Certificate{pair}, []tls.Certificate{pair}
	}
	forKey, forProof := c.server.Clone(), proofServerConfig(pair)
	forKey.Certificates = []tls.Certificate{pair}
	c.server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		switch {
		case slices.Contains(hello.SupportedProtos, clusterurl.SecretProtocol):
			return forProof, nil
		case c.cert != nil && clusterurl.RequestsKeyCertificate(hello):
			return forKey, nil
		}
		return nil, nil
	}
	return nil
}

// readCertPool reads a file of CA certificates.
func (f File) readCertPool() (text []byte, pool *x509.CertPool, err error) {
	text, err = textfile.Read(f.Path)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", f.Flag, err)
	}
	if err := checkCompletePEM(text); err != nil {
		return nil, nil, fmt.Errorf("%v: %w", f, err)
	}
	pool = x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, nil, fmt.Errorf("%v: the file contains no PEM certificate", f)
	}
	return text, pool, nil
}

// parseCertificates returns the certificates in a PEM file. Like a certificate pool, it ignores all other blocks.
func parseCertificates(text []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			list = append(list, cert)
		}
	}
	return list
}

// checkCompletePEM rejects a PEM file with an unterminated block, as when the file is still being written.
func checkCompletePEM(text []byte) error {
	begun, complete := bytes.Count(text, []byte("-----BEGIN ")), 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		complete++
	}
	if complete < begun {
		return fmt.Errorf("the file is truncated: only %d of %d PEM blocks are complete", complete, begun)
	}
	return nil
}

// checkUsable returns the reason why the other side would reject the certificate now, or nil.
func (s *Set) checkUsable(c *loadedFiles) error {
	if len(c.client.Certificates) == 0 {
		return nil
	}
	pair, name, now := c.client.Certificates[0], s.files.Cert, time.Now()
	cert := pair.Leaf
	if err := s.checkExpiry(cert); err != nil {
		return err
	}
	switch {
	case now.Before(cert.NotBefore):
		return fmt.Errorf("%v: the certificate is not valid before %s; check the clocks", name, cert.NotBefore.Format(time.RFC3339))
	case !s.files.ForPeers:
		return nil
	}
	if err := checkPeerUsage(cert); err != nil {
		return fmt.Errorf("%v: %w", name, err)
	}
	check := x509.VerifyOptions{
		Roots:         c.client.RootCAs,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, der := range pair.Certificate[1:] {
		if issuer, err := x509.ParseCertificate(der); err == nil {
			check.Intermediates.AddCert(issuer)
		}
	}
	_, err := cert.Verify(check)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = fmt.Errorf("%w; replace the certificate, or add its CA to %s on all nodes", err, s.files.RootCAs.Flag)
	}
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && !invalid.Cert.Equal(cert) { // The error does not say which certificate it means.
		err = fmt.Errorf("its CA %.100q is invalid: %w", invalid.Cert.Subject.String(), err)
	}
	if err == nil && s.files.CheckOwner != nil {
		err = s.files.CheckOwner(cert)
	}
	if err != nil {
		return fmt.Errorf("%v: peers would reject the certificate: %w", name, err)
	}
	return nil
}

// CertFile returns the file of the certificate.
func (s *Set) CertFile() File { return s.files.Cert }

// CheckCurrent returns the reason why the other side would reject the certificate that is in use, or nil.
func (s *Set) CheckCurrent() error { return s.checkUsable(s.current.Load()) }

// CheckExpiry returns an error if the certificate that is in use has expired.
func (s *Set) CheckExpiry() error { return s.checkExpiry(s.ClientConfig().Certificates[0].Leaf) }

func (s *Set) checkExpiry(cert *x509.Certificate) error {
	if time.Now().After(cert.NotAfter) {
		return fmt.Errorf("%v: the certificate expired on %s; renew it, for example with conch certs renew",
			s.files.Cert, cert.NotAfter.Format(time.RFC3339))
	}
	return nil
}

// CheckPeerUsage returns an error unless the certificate allows both server and client authentication, as peers require.
func (s *Set) CheckPeerUsage() error {
	if err := checkPeerUsage(s.ClientConfig().Certificates[0].Leaf); err != nil {
		return fmt.Errorf("%v: %w", s.files.Cert, err)
	}
	return nil
}

func checkPeerUsage(cert *x509.Certificate) error {
	may := func(usage x509.ExtKeyUsage) bool {
		return (len(cert.ExtKeyUsage) == 0 && len(cert.UnknownExtKeyUsage) == 0) ||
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
