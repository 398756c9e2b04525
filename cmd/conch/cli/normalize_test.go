package cli

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/sdk"
)

// TestServeNormalizesSettingsFromFlagsEnvironmentAndFile checks that a value has the same meaning on the command line, in the environment
// and in the configuration file.
func TestServeNormalizesSettingsFromFlagsEnvironmentAndFile(t *testing.T) {
	typed := map[string]string{
		"name": "n1", "data-dir": "/d", "listen-client": "http://127.0.0.1:1/", "listen-peer": " 127.0.0.1:2",
		"advertise-peer": "http://127.0.0.1:2",
		"log-level":      "Warning", "log-format": "TEXT",
		"initial-cluster": "n1 = http://127.0.0.1:2, n2=127.0.0.1:3;", "allow-host": "a.example, b.example,",
	}
	want := config.Serve{
		Name:           "n1",
		Cluster:        "conch",
		DataDir:        "/d",
		ListenClient:   "127.0.0.1:1",
		ListenPeer:     "127.0.0.1:2",
		AdvertisePeer:  "127.0.0.1:2",
		LogLevel:       "warn",
		LogFormat:      "text",
		InitialCluster: []config.Node{{Name: "n1", Peer: "127.0.0.1:2"}, {Name: "n2", Peer: "127.0.0.1:3"}},
		AllowHosts:     []string{"a.example", "b.example"},
		Frontends: config.Frontends{
			Etcd: config.DefaultCell, ZooKeeper: config.NoCell, Redis: config.NoCell, Consul: config.NoCell, ConsulRequireTTL: true,
		},
	}
	file, args, env := filepath.Join(t.TempDir(), "conch.toml"), []string{"serve"}, map[string]string{}
	var text strings.Builder
	text.WriteString("\ufeff")
	for name, value := range typed {
		args = append(args, "--"+name+"="+value)
		env["CONCH_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = value + "\r"
		text.WriteString(name + " = '" + value + "'\r\n")
	}
	if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for where, tt := range map[string]struct {
		args []string
		env  map[string]string
	}{"flags": {args, nil}, "environment": {[]string{"serve"}, env}, "file": {[]string{"serve", "--config", file}, nil}} {
		a, _, errs := newTestApp(nil, nil, tt.env)
		var nodes []*fakeNode
		useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
		interruptOnOutput(a)
		if code := runCommandLine(a, tt.args); code != 0 {
			t.Errorf("serve with settings from the %s: got exit code %d, want 0; stderr: %s", where, code, errs)
			continue
		}
		if got := nodes[0].spec.Serve; !reflect.DeepEqual(got, want) {
			t.Errorf("the settings from the %s are %+v\nwant %+v", where, got, want)
		}
	}
}

func TestGlobalFlagsAcceptVariationsInSpacingCaseAndUnits(t *testing.T) {
	for _, tt := range []struct {
		args []string
		env  map[string]string
	}{
		{[]string{"status", "--endpoints", "http://a:1, b:2,", "--timeout", "1 min", "-o", "JSON"}, nil},
		{[]string{"status", "--endpoints", "a:1 b:2", "--timeout=0.5 Minutes 30s", "--output=Json"}, nil},
		{[]string{"status"}, map[string]string{
			"CONCH_ENDPOINTS": "\"a:1;http://b:2/\"", "CONCH_TIMEOUT": "60s ", "CONCH_OUTPUT": " JSON\r",
		}},
	} {
		c := clitest.NewCell(t)
		a, out, errs := newTestApp(nil, nil, tt.env)
		var dialled sdk.Config
		a.Dial = func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
			dialled = cfg
			return clitest.Dial(ctx, c, cfg)
		}
		code := runCommandLine(a, tt.args)
		if code != 0 {
			t.Errorf("conch %q with %q: got exit code %d, want 0; stderr: %s", tt.args, tt.env, code, errs)
		}
		if !strings.HasPrefix(out.String(), "{") {
			t.Errorf("conch %q with %q: stdout is %q, want text that starts with %q", tt.args, tt.env, out, "{")
		}
		if dialled.DialTimeout != time.Minute {
			t.Errorf("conch %q with %q: DialTimeout is %v, want 1m", tt.args, tt.env, dialled.DialTimeout)
		}
		if !slices.Equal(dialled.Endpoints, []string{"a:1", "b:2"}) {
			t.Errorf("conch %q with %q: the endpoints are %q, want a:1 and b:2", tt.args, tt.env, dialled.Endpoints)
		}
	}
}

func TestKVGetReturnsExactlyWhatPutStored(t *testing.T) {
	c := startOneNode(t)
	for _, tt := range []struct{ args, key, value string }{
		{"typed -5", "typed", "-5"}, {"typed -5 --session 0", "typed", "-5"}, {"--timeout 20s typed -.5e3", "typed", "-.5e3"},
		{"typed -- -x", "typed", "-x"}, {"-7 -8", "-7", "-8"},
	} {
		c.mustRun(append([]string{"kv", "put"}, strings.Fields(tt.args)...)...)
		if got := c.mustRun("kv", "get", "--raw", tt.key); got != tt.value {
			t.Errorf("after kv put %s, kv get printed %q, want %q", tt.args, got, tt.value)
		}
	}
	for _, value := range []string{"no line end", "line end\n", "", "\x00\xff\ufeff\r\n"} {
		if got := c.runWithInput(value, "kv", "put", "bytes", "-"); got.code != 0 {
			t.Fatalf("kv put of %q: got %v, want exit code 0", value, got)
		}
		if got := c.mustRun("kv", "get", "bytes", "--raw", "-o", "json"); got != value {
			t.Errorf("kv get --raw printed %q, want the stored value %q", got, value)
		}
	}
	if got := c.runWithInput("\ufeffput 'x y' 1\r\nput z 2\r\n", "kv", "txn"); got.code != 0 {
		t.Errorf("kv txn with a BOM and CRLF: got %v, want exit code 0", got)
	} else if value := c.mustRun("kv", "get", "x y"); value != "1\n" {
		t.Errorf("after kv txn with a BOM and CRLF, kv get \"x y\" printed %q, want %q", value, "1\n")
	}
}

// TestKVPutWithLostResponseTakesEffectOnce checks that a put is retried after a lost response, and
// takes effect once.
func TestKVPutWithLostResponseTakesEffectOnce(t *testing.T) {
	c := startOneNode(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var lost atomic.Bool
	go func() { // The goroutine ends when the listener is closed.
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go forwardAndDropResponse(client, c.endpoints, "a value to lose", &lost)
		}
	}()
	got := runToExit(t, conchCommand("kv", "put", "lost", "a value to lose", "--endpoints", l.Addr().String(), "--timeout", "20s"))
	var key struct{ Version uint64 }
	c.mustRunJSON(&key, "kv", "get", "lost", "-o", "json")
	checkExit(t, "kv put", got, 0)
	if !lost.Load() {
		t.Error("the proxy dropped no response to kv put, want 1 dropped so that the put is retried")
	}
	if key.Version != 1 {
		t.Errorf("after a retried kv put, the key has version %d, want 1", key.Version)
	}
}

// forwardAndDropResponse forwards a connection to the first endpoint. After the marked request was sent for the first
// time, the connection is closed instead of delivering the server's next data.
func forwardAndDropResponse(client net.Conn, endpoints, mark string, lost *atomic.Bool) {
	defer client.Close()
	address, _, _ := strings.Cut(endpoints, ",")
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	var marked atomic.Bool
	go func() {
		defer server.Close()
		buf := make([]byte, 64<<10)
		for {
			n, err := client.Read(buf)
			if strings.Contains(string(buf[:n]), mark) && lost.CompareAndSwap(false, true) {
				marked.Store(true)
			}
			if _, failed := server.Write(buf[:n]); err != nil || failed != nil {
				return
			}
		}
	}()
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if err != nil || marked.Load() {
			return
		}
		if _, err := client.Write(buf[:n]); err != nil {
			return
		}
	}
}

func TestParseNumberIgnoresSpacesAndQuotes(t *testing.T) {
	for _, text := range []string{"5", " 5 ", "5\r", `"5"`} { // Such values come from a file with Windows line endings, for example.
		if n, err := app.ParseNumber("TOKEN", text); n != 5 || err != nil {
			t.Errorf("ParseNumber(%q) = %d, error %v, want 5 and no error", text, n, err)
		}
	}
}
