package sqltest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testenv"
)

// recipeFromDocs returns the code block of docs/fencing.md that contains a text.
func recipeFromDocs(t *testing.T, text string) string {
	t.Helper()
	return recipeFromPage(t, "fencing.md", text)
}

// recipeFromReference returns the code block of docs/fencing-reference.md that contains a text.
func recipeFromReference(t *testing.T, text string) string {
	t.Helper()
	return recipeFromPage(t, "fencing-reference.md", text)
}

// recipeFromPage returns the code block that contains a text, from a page of the directory docs.
func recipeFromPage(t *testing.T, name, text string) string {
	t.Helper()
	pages, err := docexamples.Pages("../../../docs")
	requireNoError(t, err)
	for _, page := range pages {
		for _, e := range page.Examples {
			if page.Name == name && strings.Contains(e.Text, text) {
				return e.Text
			}
		}
	}
	t.Fatalf("no code block of docs/%s contains %q, want one that does", name, text)
	return ""
}

// shell runs scripts with bash.
type shell struct {
	dir string
	env []string
}

func (s shell) runScript(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", script)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), s.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s shell) mustRun(t *testing.T, script string) {
	t.Helper()
	if out, err := s.runScript(script); err != nil {
		t.Fatalf("the script %.200q failed with %v, want success; it printed:\n%s", script, err, out)
	}
}

// TestPostgresRecipesRejectStaleTokens writes to a protected table from each client: with the newest token, and then with a stale one.
func TestPostgresRecipesRejectStaleTokens(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	endpoints := startConch(t, server.conch)
	wrapperDir, err := filepath.Abs("testdata") // Copies of the wrapper that came with version 1.2.0 must keep working.
	requireNoError(t, err)
	modules, err := filepath.Abs("node_modules")
	requireNoError(t, err)
	const wrapped = "conch lock import -- fenced ./import"
	const insert = `"INSERT INTO orders VALUES ('book')"`
	for _, client := range []struct{ name, probe, interpreter, unchanged, documented string }{
		{"psql", "psql --version", "sh", "psql -Xc " + insert, ""},
		{
			"psycopg", "python3 -c 'import psycopg'", "python3",
			"import psycopg\npsycopg.connect(autocommit=True).execute(" + insert + ")", recipeFromDocs(t, "import os, psycopg"),
		},
		{
			"node-postgres", `node -e 'require("pg")'`, "node",
			"import pg from 'pg'; const db = new pg.Pool(); await db.query(" + insert + "); await db.end();",
			recipeFromDocs(t, "import pg"),
		},
	} {
		t.Run(client.name, func(t *testing.T) {
			database := server.newDatabase(t)
			sh := shell{t.TempDir(), []string{
				"PATH=" + strings.Join([]string{filepath.Dir(server.conch), wrapperDir, server.Bin, os.Getenv("PATH")}, ":"),
				"PGHOST=" + server.Dir, "PGUSER=app", "PGDATABASE=" + database, "CONCH_ENDPOINTS=" + endpoints, "CONCH_TIMEOUT=1m",
			}}
			requireNoError(t, os.Symlink(modules, filepath.Join(sh.dir, "node_modules")))
			if _, err := sh.runScript(client.probe); err != nil {
				testenv.SkipMissing(t, "%s is not installed: %v", client.name, err)
			}
			db := openDB(t, "pgx", server.DSN("app", database))
			execAll(t, db, "CREATE TABLE orders (item text)")
			sh.mustRun(t, recipeFromDocs(t, "conch fence sql"))
			install := func(text string) {
				requireNoError(t, os.WriteFile(filepath.Join(sh.dir, "program.mjs"), []byte(text), 0o600))
			}
			expect := func(script, wantError string, wantRows int) {
				t.Helper()
				out, err := sh.runScript(script)
				rows := queryInt(t, db, "SELECT count(*) FROM orders")
				if (err == nil) != (wantError == "") {
					t.Fatalf("%s returned the error %v, want %s; it printed:\n%s",
						script, err, map[bool]string{true: "an error", false: "no error"}[wantError != ""], out)
				}
				if !strings.Contains(out, wantError) {
					t.Fatalf("%s printed %q, want %q in it", script, out, wantError)
				}
				if rows != wantRows {
					t.Fatalf("after %s the table has %d rows, want %d\n%s", script, rows, wantRows, out)
				}
			}

			install(client.unchanged)
			sh.mustRun(t, `printf '#!/bin/sh\neval "$PAUSE"\nexec `+client.interpreter+` program.mjs\n' >import; chmod +x import`)
			expect(wrapped, "", 1)
			expect("./import", "needs the setting conch.token", 1)
			if client.documented != "" {
				install(client.documented)
				expect("conch lock import -- ./import", "", 2)
				expect("CONCH_TOKEN=1 ./import", "is stale", 2)
				install(strings.Replace(client.documented, `os.environ["CONCH_TOKEN"]`, `int(os.environ["CONCH_TOKEN"])`, 1))
				expect("conch lock import -- ./import", "", 3) // The token of the Python library is an integer.
				install(client.unchanged)
			}
			// A successor advances the fence after the wrapper has started the program.
			const successor = `export PAUSE='CONCH_TOKEN=$((CONCH_TOKEN + 1)) fenced true'; `
			expect(successor+wrapped, "is stale", queryInt(t, db, "SELECT count(*) FROM orders"))
		})
	}
}

// staleHolderScript calls the functions of a recipe. The last tokens in the script are too close for a floating-point
// number to distinguish.
const staleHolderScript = `
set -x
rejected() { if "$@"; then exit 1; fi; }
advance 9
store 9 first
advance 10
[ "$(fetch)" = first ]
rejected store 9 stale
rejected advance 9
[ "$(fetch)" = first ]
store 10 second
[ "$(fetch)" = second ]
advance 9007199254740993
rejected store 9007199254740992 stale
[ "$(fetch)" = second ]
`

func freePort(t *testing.T) string {
	t.Helper()
	ports, err := cluster.FreePorts(1)
	requireNoError(t, err)
	return fmt.Sprint(ports[0])
}

func (s shell) retryUntilSuccess(t *testing.T, script string) {
	t.Helper()
	poll.Eventually(t, script, func() bool {
		_, err := s.runScript(script)
		return err == nil
	})
}

func TestMySQLRecipeRejectsStaleTokensAndReportsFaults(t *testing.T) {
	t.Parallel()
	client := findProgram(t, "mariadb")
	socket, dsn := startMariaDB(t)
	execAll(t, openDB(t, "mysql", dsn), "CREATE TABLE report (body TEXT)", "INSERT INTO report VALUES ('')")
	connect := fmt.Sprintf("mariadb() { %s --no-defaults -S %s app \"$@\"; }\n", client, socket)
	shell{}.mustRun(t, connect+recipeFromDocs(t, "mariadb -Ne")+"setup"+staleHolderScript)

	proxy := startFaultProxy(t, "unix", socket)
	connect = fmt.Sprintf("mariadb() { %s --no-defaults -h 127.0.0.1 -P %s app \"$@\"; }\n", client, proxy.port)
	testStoreFaults(t, proxy, shell{}, connect+recipeFromDocs(t, "mariadb -Ne"), mysqlFaults)
}

func TestRedisRecipeRejectsStaleTokensAndReportsFaults(t *testing.T) {
	t.Parallel()
	port := freePort(t)
	startInBackground(t, exec.Command(findProgram(t, "redis-server"), "--bind", "127.0.0.1", "--port", port, "--dir", t.TempDir()), nil)
	connect := fmt.Sprintf("redis-cli() { command redis-cli -p %s \"$@\"; }\n", port)
	shell{}.retryUntilSuccess(t, connect+"redis-cli PING")
	shell{}.mustRun(t, connect+recipeFromDocs(t, "redis-cli")+staleHolderScript)

	proxy := startFaultProxy(t, "tcp", "127.0.0.1:"+port)
	connect = fmt.Sprintf("redis-cli() { command redis-cli -p %s \"$@\"; }\n", proxy.port)
	testStoreFaults(t, proxy, shell{}, connect+recipeFromDocs(t, "redis-cli"), redisFaults)
}

func TestS3RecipeRejectsStaleTokensAndReportsFaults(t *testing.T) {
	t.Parallel()
	address := "127.0.0.1:" + freePort(t)
	server := exec.Command(findProgram(t, "minio"), "server", "--address", address, "--certs-dir", t.TempDir(), t.TempDir())
	server.Env = append(os.Environ(), "MINIO_ROOT_USER=tester", "MINIO_ROOT_PASSWORD=test-secret", "MINIO_BROWSER=off")
	startInBackground(t, server, nil)
	sh := shell{env: []string{
		"AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=tester", "AWS_SECRET_ACCESS_KEY=test-secret", "BUCKET=http://" + address + "/reports",
		"AWS_SESSION_TOKEN=",
	}}
	functions := recipeFromDocs(t, "--aws-sigv4")
	sh.retryUntilSuccess(t, functions+`s3 -X PUT "$BUCKET"`)
	// At the end, a successor advances the fence between a holder's comparison and its conditional write.
	sh.mustRun(t, functions+"setup"+staleHolderScript+`
curl() {
	if [[ "$*" = *If-Match*" 9007199254740993 "* ]]; then (advance 9007199254740994); fi
	command curl "$@"
}
rejected store 9007199254740993 stale
[ "$(fetch)" = second ]
`)
	// The temporary credentials come from MinIO's STS.
	sh.mustRun(t, functions+`
role=$(curl -fsS --aws-sigv4 aws:amz:us-east-1:sts -u tester:test-secret -d 'Action=AssumeRole&Version=2011-06-15' "${BUCKET%/*}/")
field() { [[ $role =~ "<$1>"([^<]+) ]] && echo "${BASH_REMATCH[1]}"; }
AWS_ACCESS_KEY_ID=$(field AccessKeyId) AWS_SECRET_ACCESS_KEY=$(field SecretAccessKey)
if fetch; then echo "MinIO accepted a request without the session token"; exit 1; fi
AWS_SESSION_TOKEN=$(field SessionToken)
large=@$(seq 200000)
store 9007199254740994 "$large"
[ "$(fetch)" = "$large" ]
`)

	proxy := startFaultProxy(t, "tcp", address)
	sh.env = append(sh.env, "BUCKET=http://127.0.0.1:"+proxy.port+"/reports")
	testStoreFaults(t, proxy, sh, functions, s3Faults)
}
