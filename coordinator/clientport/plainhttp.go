package clientport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
)

const (
	httpsRequiredText = "This Conch port requires HTTPS. Use https://, or configure your proxy to connect to the node with TLS.\n"

	// These limit how much of a rejected request is read. Closing a socket with unread data resets the connection, and the client may
	// then lose the response.
	maxDrainBytes = 256 << 10
	drainTimeout  = time.Second
)

// httpRequestStarts has the start of each HTTP method, cut to the size of a TLS record header.
var httpRequestStarts = []string{"GET ", "HEAD ", "POST ", "PUT ", "DELET", "OPTIO", "PATCH", "LOCK ", "UNLOC"}

// isPlainHTTP reports whether a TLS handshake has failed because the client sent an HTTP request. Other plain clients must get no HTTP
// response, because the client libraries would take the node for a proxy.
func isPlainHTTP(handshakeErr error) bool {
	var record tls.RecordHeaderError
	if !errors.As(handshakeErr, &record) || record.Conn == nil {
		return false
	}
	return slices.ContainsFunc(httpRequestStarts, func(start string) bool { return bytes.HasPrefix(record.RecordHeader[:], []byte(start)) })
}

// rejectPlainHTTP tells an HTTP client that the port requires TLS. The caller closes the connection.
func rejectPlainHTTP(raw net.Conn) {
	_ = raw.SetDeadline(time.Now().Add(drainTimeout))
	_, _ = fmt.Fprintf(raw, "HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		clusterurl.StatusHTTPSRequired, len(httpsRequiredText), httpsRequiredText)
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, raw, maxDrainBytes)
}
