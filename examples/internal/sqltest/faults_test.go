package sqltest

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// fault is a way in which a store fails one request.
type fault struct {
	name    string
	reply   string // what the client receives instead of the store's response
	hangUp  bool   // whether the connection is closed after the reply
	applied bool   // whether the store executes the request all the same
}

var (
	disconnect   = fault{name: "disconnect", hangUp: true}
	lostResponse = fault{name: "lost response", hangUp: true, applied: true}

	s3Faults = []fault{
		disconnect, lostResponse,
		{name: "503", reply: "HTTP/1.1 503 Slow Down\r\nContent-Length: 8\r\n\r\n<Error/>"},
		{name: "redirect", reply: "HTTP/1.1 301 Moved Permanently\r\nContent-Length: 8\r\n\r\n<Error/>"},
		{name: "truncated body", reply: "HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 99\r\n\r\n1 data/", hangUp: true},
	}
	redisFaults = []fault{disconnect, lostResponse, {name: "error", reply: "-LOADING Redis is loading the dataset in memory\r\n"}}
	// The packet has 13 bytes and the sequence number 1, and holds error 1205, a lock wait timeout.
	mysqlFaults = []fault{disconnect, lostResponse, {name: "error", reply: "\x0d\x00\x00\x01\xff\xb5\x04#HY000busy"}}
)

// faultProxy forwards connections to a store, and fails one request. A request is what a client sends between two responses.
type faultProxy struct {
	port string

	mu        sync.Mutex
	fault     fault
	remaining int // counts down to the request that fails; 0 if no request will fail
}

func startFaultProxy(t *testing.T, network, address string) *faultProxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	p := &faultProxy{port: fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer client.Close()
				if store, err := net.Dial(network, address); err == nil {
					p.forward(client, store)
				}
			})
		}
	})
	return p
}

func (p *faultProxy) forward(client, store net.Conn) {
	var responded, dropResponse atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer store.Close()
	responded.Store(true)
	wg.Go(func() {
		defer client.Close()
		buffer := make([]byte, 1<<16)
		for {
			n, err := store.Read(buffer)
			if err != nil || dropResponse.Load() {
				return
			}
			responded.Store(true)
			_, _ = client.Write(buffer[:n]) // The loop below notices a client that has gone.
		}
	})
	buffer := make([]byte, 1<<16)
	for {
		n, err := client.Read(buffer)
		if err != nil {
			return
		}
		if responded.Swap(false) {
			f, fails := p.countRequest()
			if fails && !f.applied {
				_, _ = io.WriteString(client, f.reply)
				if f.hangUp {
					return
				}
				continue
			}
			dropResponse.Store(fails)
		}
		if _, err := store.Write(buffer[:n]); err != nil {
			return
		}
	}
}

func (p *faultProxy) countRequest() (f fault, fails bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fails = p.remaining == 1
	p.remaining = max(p.remaining-1, 0)
	return p.fault, fails
}

// schedule makes a coming request fail, or none if request is 0. It reports whether the previous fault has happened.
func (p *faultProxy) schedule(f fault, request int) (happened bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	happened = p.remaining == 0
	p.fault, p.remaining = f, request
	return happened
}

// faultyOperation is a script whose outcome is verified after a fault at each of its requests.
type faultyOperation struct {
	name    string
	prepare string // runs before the script, without a fault
	script  string
	verify  string // runs after the script, without a fault; $succeeded is true or false
	stale   bool   // whether the script fails even without a fault
}

// failEachRequest runs an operation with a fault at its first request, then at its second, and at last without a fault.
func failEachRequest(t *testing.T, p *faultProxy, sh shell, op faultyOperation, f fault) {
	t.Helper()
	for request := 1; ; request++ {
		sh.mustRun(t, op.prepare)
		p.schedule(f, request)
		out, err := sh.runScript(op.script)
		happened := p.schedule(f, 0)
		if trace, verifyErr := sh.runScript(fmt.Sprintf("succeeded=%t\n%s", err == nil, op.verify)); verifyErr != nil {
			t.Fatalf("with a fault at request %d, the recipe returned the error %v and printed %q; "+
				"the script that verifies the stored data failed with %v, want it to succeed:\n%s", request, err, out, verifyErr, trace)
		}
		if happened {
			continue
		}
		if request == 1 {
			t.Fatalf("the recipe sent no request, want at least one; it returned the error %v and printed:\n%s", err, out)
		}
		if (err != nil) != op.stale {
			t.Fatalf("without a fault, the recipe returned the error %v, want %s; it printed:\n%s",
				err, map[bool]string{true: "an error for the stale token", false: "no error"}[op.stale], out)
		}
		return
	}
}

// testStoreFaults checks that the functions of a recipe either fail or do their job. It calls them as the left side of ||,
// where Bash ignores set -e. Each attempt has a new token, above those of staleHolderScript.
func testStoreFaults(t *testing.T, p *faultProxy, sh shell, functions string, faults []fault) {
	sh.dir = t.TempDir()
	sh.mustRun(t, "echo 9100000000000000 >token")
	prefix := functions + "\ntoken=$(<token)\n"
	const intact = `[ "$(fetch)" = old ]`
	for _, op := range []faultyOperation{
		{name: "fetch", script: "fetch >value", verify: `if $succeeded; then [ "$(<value)" = old ]; else [ ! -s value ]; fi`},
		{name: "advance", script: "advance $((token + 1))", verify: `if $succeeded && store $token stale; then exit 1; fi; ` + intact},
		{name: "store", script: "store $token new", verify: `[ "$(fetch)" = new ] || { ! $succeeded && ` + intact + "; }"},
		{name: "stale advance", script: "advance $((token - 1))", verify: "! $succeeded && " + intact, stale: true},
		{name: "stale store", script: "store $((token - 1)) stale", verify: "! $succeeded && " + intact, stale: true},
	} {
		op.prepare = prefix + "store $((token + 2)) old; echo $((token + 2)) >token"
		op.script = prefix + op.script + " || exit 1"
		op.verify = prefix + "set -x\n" + op.verify
		for _, f := range faults {
			t.Run(op.name+"/"+f.name, func(t *testing.T) { failEachRequest(t, p, sh, op, f) })
		}
	}
}

// memoryBucket is the part of S3 that the recipe uses. The ETag of an object is its content in hexadecimal.
type memoryBucket struct {
	mu      sync.Mutex
	objects map[string]string
}

func (b *memoryBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	object, exists := b.objects[r.URL.Path]
	etag, condition := fmt.Sprintf(`"%x"`, object), r.Header.Get("If-Match")
	switch {
	case err != nil:
		w.WriteHeader(http.StatusBadRequest)
	case (condition != "" && condition != etag) || (exists && r.Header.Get("If-None-Match") == "*"):
		w.WriteHeader(http.StatusPreconditionFailed)
	case r.Method == http.MethodPut:
		b.objects[r.URL.Path] = string(body)
	case exists:
		w.Header().Set("ETag", etag)
		_, _ = io.WriteString(w, object)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

// TestS3RecipeRejectsStaleTokensAndReportsFaults has all faults and a real store. This test is fast enough for CI.
func TestDocumentedS3FencingNeverReportsFalseSuccessOnFaults(t *testing.T) {
	tier.Require(t, tier.CI, "it starts curl about a hundred times")
	t.Parallel()
	store := httptest.NewServer(&memoryBucket{objects: map[string]string{"/reports/": "<ListBucketResult/>"}})
	t.Cleanup(store.Close)
	proxy := startFaultProxy(t, "tcp", store.Listener.Addr().String())
	sh := shell{env: []string{
		"AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=tester", "AWS_SECRET_ACCESS_KEY=test-secret",
		"BUCKET=http://127.0.0.1:" + proxy.port + "/reports",
	}}
	functions := recipeFromDocs(t, "--aws-sigv4")
	sh.mustRun(t, functions+"setup")
	testStoreFaults(t, proxy, sh, functions, s3Faults[2:3])
}

func TestDocumentedPostgresFencingNeverReportsFalseSuccessOnFaults(t *testing.T) {
	tier.Require(t, tier.SQL, "it starts each program some twenty times")
	t.Parallel()
	server := startPostgres(t)
	database := server.newDatabase(t)
	proxy := startFaultProxy(t, "unix", filepath.Join(server.Dir, ".s.PGSQL.5432"))
	sh := server.psqlShell(t, database)
	sh.env = append(sh.env, "PGHOST=127.0.0.1", "PGPORT="+proxy.port, "PGSSLMODE=disable", "PGGSSENCMODE=disable", "CONCH_TOKEN=5")
	modules, err := filepath.Abs("node_modules")
	requireNoError(t, err)
	requireNoError(t, os.Symlink(modules, filepath.Join(sh.dir, "node_modules")))
	shutdown, err := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: "57P01", Message: "the server is shutting down"}).Encode(nil)
	requireNoError(t, err)
	faults := []fault{disconnect, lostResponse, {name: "error", reply: string(shutdown), hangUp: true}}
	install := recipeFromDocs(t, "conch fence sql")
	sh.mustRun(t, `psql -Xc "CREATE TABLE orders (item text)"`+"\n"+install)

	for _, client := range []struct{ name, probe, recipe, file, interpreter string }{
		{"psycopg", "python3 -c 'import psycopg'", "import os, psycopg", "program.py", "python3"},
		{"node-postgres", `node -e 'require("pg")'`, "import pg", "program.mjs", "node"},
	} {
		op := faultyOperation{
			prepare: `psql -Xc "CALL conch_fence_advance('import', 5)" -c "SET conch.token = 5; TRUNCATE orders; DELETE FROM conch_fence"`,
			script:  client.interpreter + " " + client.file,
			verify:  `set -x; ! $succeeded || [ "$(psql -XAtc 'SELECT count(*) FROM orders')" = 1 ]`,
		}
		t.Run(client.name, func(t *testing.T) {
			if _, err := sh.runScript(client.probe); err != nil {
				testenv.SkipMissing(t, "%s is not installed: %v", client.name, err)
			}
			requireNoError(t, os.WriteFile(filepath.Join(sh.dir, client.file), []byte(recipeFromDocs(t, client.recipe)), 0o600))
			for _, f := range faults {
				t.Run(f.name, func(t *testing.T) { failEachRequest(t, proxy, sh, op, f) })
			}
		})
	}
	t.Run("installation", func(t *testing.T) {
		failEachRequest(t, proxy, sh, faultyOperation{
			prepare: `psql -Xc "DROP TRIGGER IF EXISTS conch_fence ON orders"`,
			script:  strings.TrimSpace(install) + " || exit 1",
			verify:  `set -x; ! $succeeded || [ "$(psql -XAtc 'SELECT name FROM conch_fence_tables()')" = public.orders ]`,
		}, faults[2])
	})
}
