package clusterurl

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
)

// KeyProtocol is the name that a client with a cluster key adds to its ALPN list, to request the certificate from the cluster secret.
// No node selects this protocol, so the list must also have http/1.1.
const KeyProtocol = "conch-key"

// StatusHTTPSRequired is the status with which a TLS port responds to a plain HTTP request.
const StatusHTTPSRequired = "400 HTTPS Required"

// SecretProtocol is the ALPN name with which a client offers to prove the cluster secret. A node with a secret selects this protocol,
// and then requires the proof as a client certificate.
const SecretProtocol = "conch-secret"

// OffersSecret reports whether a client with this TLS configuration, which may be nil, proves the cluster secret.
func OffersSecret(cfg *tls.Config) bool {
	return cfg != nil && slices.Contains(cfg.NextProtos, SecretProtocol)
}

// RequestsKeyCertificate reports whether a client verifies the node with a cluster key.
func RequestsKeyCertificate(hello *tls.ClientHelloInfo) bool {
	return hello.ServerName == ServerName || slices.Contains(hello.SupportedProtos, KeyProtocol)
}

// ForEndpoint returns a copy of cfg for a connection to an endpoint, which has the form HOST:PORT.
//
// With a cluster key, the handshake names the host, so that a router can select the cluster, but the certificate must still be valid
// for [ServerName]. An IP address cannot be a TLS server name, so ServerName takes its place.
func ForEndpoint(cfg *tls.Config, endpoint string) *tls.Config {
	host, _, _ := net.SplitHostPort(endpoint)
	own := cfg.Clone()
	if own.ServerName == "" {
		own.ServerName = host
	}
	if !HasKey(cfg) {
		return own
	}
	own.NextProtos = slices.Concat(cfg.NextProtos, []string{"http/1.1", KeyProtocol})
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return own
	}
	// Package tls can verify only the name that it sends.
	own.ServerName, own.InsecureSkipVerify, own.VerifyPeerCertificate = host, true, nil
	own.VerifyConnection = func(state tls.ConnectionState) error { return verifyNode(cfg, state) }
	return own
}

// verifyNode checks a node's certificate as package tls would with cfg, including the callbacks of cfg.
func verifyNode(cfg *tls.Config, state tls.ConnectionState) error {
	options := x509.VerifyOptions{Roots: cfg.RootCAs, DNSName: ServerName, Intermediates: x509.NewCertPool()}
	if cfg.Time != nil {
		options.CurrentTime = cfg.Time()
	}
	var raw [][]byte
	for _, cert := range state.PeerCertificates {
		options.Intermediates.AddCert(cert)
		raw = append(raw, cert.Raw)
	}
	var err error
	state.VerifiedChains, err = state.PeerCertificates[0].Verify(options) // Package tls rejects a server without a certificate.
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
	}
	if cfg.VerifyPeerCertificate != nil {
		err = cfg.VerifyPeerCertificate(raw, state.VerifiedChains)
	}
	if err == nil && cfg.VerifyConnection != nil {
		err = cfg.VerifyConnection(state)
	}
	return err
}
