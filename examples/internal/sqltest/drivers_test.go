package sqltest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// driverRow is a row of the table of drivers in docs/fencing.md. Its commands are lines of the shell that read the balance from the
// database $URL, wait for a line of input, and add $AMOUNT. $SOURCES is testdata/drivers, and $INSTALLED is the directory of install.
type driverRow struct {
	name           string
	tier           tier.Tier
	install        func(t *testing.T, dir string) // may be nil
	command        string                         // the program as it was written without Conch
	direct, pooled driverChange
}

// driverChange is a cell of the table: what a program needs under --fence.
type driverChange struct {
	text    string // the text of the cell; empty if the program works unchanged
	command string // the program after the change; empty if no change helps
	failure string // what the unchanged program prints
}

const (
	withoutToken = "needs the setting conch.token"
	pythonClient = `env PYTHONPATH="$INSTALLED" "$INSTALLED/python" "$SOURCES/deposit.py" `
	nodeClient   = `node "$SOURCES/deposit.mjs" `
	goClient     = `"$INSTALLED/godeposit" `
	javaClient   = `java -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp "$INSTALLED/*" "$SOURCES/Deposit.java" `
)

func driverRows() []driverRow {
	const asyncpgQuery, jdbcQuery = "?application_name=$PGAPPNAME", "?assumeMinServerVersion=14&ApplicationName=$PGAPPNAME"
	asyncpg := driverChange{
		"add `" + asyncpgQuery + "` to the URL", pythonClient + `asyncpg "$URL` + asyncpgQuery + `" $AMOUNT`, withoutToken,
	}
	jdbc := driverChange{"add `" + jdbcQuery + "` to the URL", javaClient + `"$URL` + jdbcQuery + `" $AMOUNT`, withoutToken}
	pg8000 := driverChange{
		"pass `application_name=os.environ[\"PGAPPNAME\"]`", pythonClient + "pg8000 $URL $AMOUNT application_name=$PGAPPNAME", withoutToken,
	}
	sqlalchemy := driverChange{
		"pass `connect_args={\"server_settings\": {\"application_name\": os.environ[\"PGAPPNAME\"]}}`",
		pythonClient + "sqlalchemy $URL $AMOUNT application_name=$PGAPPNAME", withoutToken,
	}
	psycopg, django := pipInstall("psycopg[binary]"), pipInstall("psycopg[binary]", "django")
	return []driverRow{
		{name: "psql", tier: tier.CI, command: `"$SOURCES/deposit.sh" $URL $AMOUNT`},
		{name: "psycopg", tier: tier.CI, install: psycopg, command: pythonClient + "psycopg $URL $AMOUNT"},
		{name: "Django", tier: tier.SQL, install: django, command: pythonClient + "django $URL $AMOUNT"},
		{name: "node-postgres", tier: tier.SQL, install: requireNodeModules, command: nodeClient + "pg $URL $AMOUNT"},
		{name: "postgres.js", tier: tier.SQL, install: requireNodeModules, command: nodeClient + "postgres $URL $AMOUNT"},
		{name: "pgx", tier: tier.SQL, install: buildGoClient, command: goClient + "pgx $URL?default_query_exec_mode=exec $AMOUNT"},
		{name: "lib/pq", tier: tier.SQL, install: buildGoClient, command: goClient + "postgres $URL?sslmode=disable $AMOUNT"},
		{
			name: "asyncpg", tier: tier.SQL, install: pipInstall("asyncpg"), command: pythonClient + "asyncpg $URL $AMOUNT",
			direct: asyncpg, pooled: asyncpg,
		},
		{
			name: "SQLAlchemy with asyncpg", tier: tier.SQL, install: pipInstall("sqlalchemy[asyncio]", "asyncpg"),
			command: pythonClient + "sqlalchemy $URL $AMOUNT", direct: sqlalchemy, pooled: sqlalchemy,
		},
		{
			name: "pg8000", tier: tier.SQL, install: pipInstall("pg8000"), command: pythonClient + "pg8000 $URL $AMOUNT",
			direct: pg8000, pooled: pg8000,
		},
		{name: "JDBC", tier: tier.SQL, install: installJDBC, command: javaClient + "$URL $AMOUNT", direct: jdbc, pooled: jdbc},
		{
			name: "Django with its own `options`", tier: tier.SQL, install: django,
			command: pythonClient + "django $URL $AMOUNT 'options=-c statement_timeout=1min'",
			pooled:  driverChange{text: "PgBouncer rejects the options, with or without Conch", failure: "unsupported startup parameter"},
		},
		{
			name: "psycopg with its own application name", tier: tier.SQL, install: psycopg,
			command: pythonClient + "psycopg $URL $AMOUNT application_name=billing",
			pooled:  driverChange{"remove the name", pythonClient + "psycopg $URL $AMOUNT", withoutToken},
		},
	}
}

func absolutePath(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	requireNoError(t, err)
	return path
}

// pipInstall returns a function that installs packages, and links their interpreter as the file python.
func pipInstall(packages ...string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		python, err := exec.Command(programs.Path(t, "python3-pip"), "-c", "import sys; print(sys.executable, end='')").Output()
		requireNoError(t, err)
		args := strings.Fields("-m pip install --quiet --no-compile --constraint testdata/drivers/requirements.txt --target")
		mustSucceed(t, exec.Command(string(python), slices.Concat(args, []string{dir}, packages)...))
		requireNoError(t, os.Symlink(string(python), filepath.Join(dir, "python")))
	}
}

func requireNodeModules(t *testing.T, _ string) {
	findProgram(t, "node")
	if _, err := os.Stat("node_modules/postgres"); err != nil {
		testenv.SkipMissing(t, "run make compat-clients: %v", err)
	}
}

func buildGoClient(t *testing.T, dir string) {
	testcache.Disable()
	mustSucceed(t, exec.Command("go", "build", "-o", dir, "./godeposit"))
}

func installJDBC(t *testing.T, dir string) {
	findProgram(t, "mvn")
	project := t.TempDir()
	requireNoError(t, javaclient.CopySources("testdata/drivers", "pom.xml", project))
	mustSucceed(t, javaclient.MavenCommand(t.Context(), project, "dependency:copy-dependencies", "-DoutputDirectory="+dir))
}

// TestFencingWorksWithEachDriverDirectlyAndThroughPgBouncer runs every cell of the table of drivers.
func TestFencingWorksWithEachDriverDirectlyAndThroughPgBouncer(t *testing.T) {
	t.Parallel()
	rig := startFenceRig(t)
	for _, row := range driverRows() {
		t.Run(row.name, func(t *testing.T) {
			tier.Require(t, row.tier, "installs a driver")
			installed := t.TempDir()
			if row.install != nil {
				row.install(t, installed)
			}
			env := []string{"SOURCES=" + absolutePath(t, "testdata/drivers"), "INSTALLED=" + installed}
			t.Run("direct", func(t *testing.T) {
				testDriver(t, rig.newBank(t).with(env...), rig.port, row.command, row.direct)
			})
			t.Run("pooled", func(t *testing.T) {
				if row.install != nil {
					tier.Require(t, tier.SQL, "psql covers the pooler in CI")
				}
				b := rig.newBank(t).with(env...)
				testDriver(t, b, b.startPooler(t, "application_name_add_host = 1"), row.command, row.pooled)
			})
		})
	}
}

// testDriver shows that a change is necessary, and that the changed program loses no update when its holder is paused.
func testDriver(t *testing.T, b bank, port, command string, change driverChange) {
	b = b.with("URL="+postgresURL("app", port, b.name), "PGPORT="+port)
	startHolder := func(command string, amount int) *process {
		return b.with("CLIENT="+command, fmt.Sprint("AMOUNT=", amount)).start(t, `conch lock deposits --fence -- sh -c "$CLIENT"`)
	}
	if change.text != "" {
		unchanged := startHolder(command, 1)
		unchanged.proceed(t)
		unchanged.wantExit(t, 1, change.failure)
		b.wantBalance(t, 100)
		command = change.command
	}
	if command == "" {
		return
	}

	// The paused conch cannot stop its command, which therefore writes after the successor has read.
	stale := startHolder(command, 5)
	stale.await(t, "read 100")
	stale.signal(t, syscall.SIGSTOP)
	b.breakLock(t)
	successor := startHolder(command, 10)
	successor.await(t, "read 100")
	stale.proceed(t)
	stale.await(t, "is stale")
	b.wantBalance(t, 100)
	successor.proceed(t)
	successor.wantExit(t, 0, "")
	b.wantBalance(t, 110)
}

func TestDocumentedDriverTableMatchesTestedDrivers(t *testing.T) {
	const header = "| Client | Direct connection | Through PgBouncer |\n| --- | --- | --- |\n"
	var unchanged []string
	changes := ""
	for _, row := range driverRows() {
		direct, pooled := row.direct.text, row.pooled.text
		if direct == "" && pooled == "" {
			unchanged = append(unchanged, row.name)
			continue
		}
		if direct == "" {
			direct = "no change"
		}
		switch pooled {
		case "":
			pooled = "no change"
		case direct:
			pooled = "the same change"
		}
		changes += fmt.Sprintf("| %s | %s | %s |\n", row.name, direct, pooled)
	}
	want := header + "| " + strings.Join(unchanged, ", ") + " | no change | no change |\n" + changes
	page, err := os.ReadFile("../../../docs/fencing.md")
	requireNoError(t, err)
	if !strings.Contains(string(page), "\n\n"+want+"\n") {
		t.Errorf("docs/fencing.md lacks the table of the tested drivers, want:\n%s", want)
	}
}
