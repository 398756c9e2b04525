package clientport

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestTLSPortTellsOnlyHTTPClientsToUseHTTPS(t *testing.T) {
	base, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := Listen(base, Config{TLS: func() *tls.Config { return &tls.Config{} }, MaxConnections: 100, WriteTimeout: time.Minute})
	defer l.Shutdown()
	const rejection = "HTTP/1.1 400 HTTPS Required"
	for _, tc := range []struct{ request, want string }{
		{"GET / HTTP/1.1\r\nHost: a\r\n\r\n", rejection},
		{"POST /locks/a HTTP/1.1\r\nHost: a\r\nContent-Length: 50000\r\n\r\n" + strings.Repeat("a", 50000), rejection},
		{"DRPC!!!1", ""},
	} {
		conn, err := net.Dial("tcp", base.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, tc.request); err != nil {
			t.Fatal(err)
		}
		response, err := io.ReadAll(conn)
		if status, _, _ := strings.Cut(string(response), "\r\n"); status != tc.want || err != nil {
			t.Errorf("the response to %.8q is %q with the error %v, want %q", tc.request, status, err, tc.want)
		}
	}
}
