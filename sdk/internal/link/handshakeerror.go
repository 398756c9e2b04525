package link

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"syscall"

	"storj.io/drpc"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// handshakeError replaces the text of an error by its likely cause and remedy. The text omits the connection's addresses, so that the same
// failure of several endpoints is reported once.
type handshakeError struct {
	text  string
	cause error
}

func (e *handshakeError) Error() string { return e.text }
func (e *handshakeError) Unwrap() error { return e.cause }

// explainHandshakeError names the remedy if an error suggests a wrong port or wrong TLS settings.
func explainHandshakeError(err error, secure *tls.Config) error {
	const (
		caSetting  = "--cacert or CONCH_CACERT"
		urlSetting = clusterurl.Variable + " to a URL from conch access"
		checkPort  = "check that this is a Conch client port"
	)
	if clusterurl.IsWrongKey(secure, err) {
		return clusterurl.WrongKeyError(secure)
	}
	usePlain := "set " + clusterurl.EndpointsVariable + " to HOST:PORT, without " + clusterurl.Variable + ", " + caSetting
	if clusterurl.OffersSecret(secure) {
		usePlain = "unset CONCH_SECRET and CONCH_SECRET_FILE"
	}
	checkTLS := "if the node does not use TLS, " + usePlain + ", or else "
	if secure == nil {
		checkTLS = "if the node uses TLS, set " + urlSetting + ", or " + caSetting + ", or else "
	}
	var text string
	switch {
	case err == errPeerClosed, errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		text = "closed during the handshake: " + checkTLS + checkPort + " with free connections"
	case drpc.ProtocolError.Has(err):
		text = "the other side does not speak the Conch protocol: " + checkTLS + checkPort
	case errors.As(err, new(tls.RecordHeaderError)):
		text = "the other side does not use TLS: " + usePlain + ", or " + checkPort
	case errors.As(err, new(x509.UnknownAuthorityError)):
		text = "TLS handshake failed: certificate signed by unknown authority: set " + caSetting +
			" to this cluster's CA certificate, or " + urlSetting
	case errors.As(err, new(x509.HostnameError)):
		text = err.Error() + ": use an address that the certificate names"
	case strings.HasSuffix(err.Error(), "tls: certificate required"): // Package tls exports no type for a received alert.
		text = err.Error() + ": set --cert and --key, or " + checkPort + " and not a peer port"
	default:
		return err
	}
	return &handshakeError{text, err}
}
