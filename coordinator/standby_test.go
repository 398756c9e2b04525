package coordinator

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/wire"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestStandbyGivesWayAtConnectionLimitUntilItIsUsed has a limit of four connections, of which one is reserved.
func TestStandbyGivesWayAtConnectionLimitUntilItIsUsed(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		ca := newTestCA(t)
		cert, key := ca.signCertificate(t, &x509.Certificate{DNSNames: []string{"localhost"}})
		c := newTestCluster(t, 1, func(cfg *Config) {
			cfg.MaxConnections = 4
			cfg.ClientTLS = staticTLS(&tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}})
		})
		c.waitForLeader()
		connect := func(protocols ...string) (net.Conn, error) {
			raw, err := testnet.Dial(t, c.addressOf(0))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = raw.Close() })
			secured := tls.Client(raw, &tls.Config{RootCAs: ca.pool, ServerName: "localhost", NextProtos: protocols})
			return secured, secured.Handshake()
		}
		mustConnect := func(method, body string, protocols ...string) net.Conn {
			conn, err := connect(protocols...)
			if err == nil {
				err = callOn(conn, method, body)
			}
			if err != nil {
				t.Fatalf("%s on a new connection failed: %v", method, err)
			}
			return conn
		}
		const read = `{"key":"aw=="}`
		silent, err := connect()
		if err != nil {
			t.Fatal(err)
		}
		used := mustConnect("Range", read, wire.StandbyProtocol)
		unused := mustConnect("WhoAmI", "{}", wire.StandbyProtocol)
		if _, err := connect(wire.StandbyProtocol); err == nil {
			t.Error("a standby got the reserved slot, want its handshake rejected")
		}
		eventually(t, "the rejected standby to be closed", func() bool { return c.nodes[0].listener.Stats().Connections == 3 })

		mustConnect("Range", read)
		mustConnect("WhoAmI", "{}")
		if callOn(unused, "WhoAmI", "{}") == nil {
			t.Error("the unused standby is open at the connection limit, want it closed")
		}
		for name, conn := range map[string]net.Conn{"used standby": used, "older connection without a request": silent} {
			if err := callOn(conn, "WhoAmI", "{}"); err != nil {
				t.Errorf("the %s failed with %v, want it to outlast the unused standby", name, err)
			}
		}
	})
}

// callOn makes a unary call over HTTP on a connection.
func callOn(conn net.Conn, method, body string) error {
	req, err := http.NewRequest(http.MethodPost, "https://localhost/conch.v1.Conch/"+method, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return err
}
