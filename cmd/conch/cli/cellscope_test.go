package cli

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/frontend/zookeeper"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/tier"
)

// cellProbe runs commands, and records the cells to which the commands connect. No connection succeeds.
type cellProbe struct {
	t         *testing.T
	endpoint  string // the address of an HTTP server that rejects every request
	dataDir   string // the directory of a stopped node that has only the default cell
	zooKeeper string // address of a server to import from

	mu    sync.Mutex
	cells []string
}

func newCellProbe(t *testing.T) *cellProbe {
	cfg := inproc.Configs(t, 1)
	if err := inproc.Cluster(t, cfg)[0].Close(); err != nil {
		t.Fatal(err)
	}
	p := &cellProbe{t: t, dataDir: cfg[0].DataDir}
	p.zooKeeper = inproc.Cluster(t, inproc.Configs(t, 1, zookeeper.Frontend(app.DefaultCell)))[0].ClientAddress()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.String(), "team") {
			p.recordCell("team")
		} else {
			p.recordCell(app.DefaultCell)
		}
		http.Error(w, `{"code": "PERMISSION_DENIED", "definite": true}`, http.StatusForbidden)
	}))
	t.Cleanup(server.Close)
	p.endpoint = server.Listener.Addr().String()
	return p
}

func (p *cellProbe) recordCell(cell string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.cells, cell) {
		p.cells = append(p.cells, cell)
	}
}

// runCommand returns the result of a command line, and the cells that the command tried to reach.
func (p *cellProbe) runCommand(env map[string]string, args ...string) (commandResult, []string) {
	p.t.Chdir(p.t.TempDir())
	a, out, errs := newTestApp(nil, nil, env)
	a.In = strings.NewReader("put a-long-enough password\n") // a transaction, a value or a password
	a.ConfigDir = func() (string, error) { return ".", nil }
	unreachable := errors.New("the test has no cluster")
	a.Dial = func(_ context.Context, cfg sdk.Config) (*sdk.Client, error) {
		p.recordCell(cfg.Cell)
		return nil, unreachable
	}
	a.Login = func(_ context.Context, cfg sdk.Config, _, _ string) (string, error) {
		p.recordCell(cfg.Cell)
		return "", unreachable
	}
	code := runCommandLine(a, append([]string{"--endpoints", p.endpoint}, args...))
	p.mu.Lock()
	defer p.mu.Unlock()
	cells := p.cells
	p.cells = nil
	return commandResult{code, out.String(), errs.String()}, cells
}

// validArguments returns a valid command line for a command. That is the command's first example, unless the example needs
// a shell, files or another server.
func (p *cellProbe) validArguments(cmd *cobra.Command) []string {
	path := app.CommandPath(cmd)
	rest, ok := map[string]string{
		"auth reset":       "--data-dir " + p.dataDir,
		"members recover":  "--data-dir " + p.dataDir,
		"snapshot save":    "backup",
		"snapshot restore": "missing --data-dir data --name n1 --peer 127.0.0.1:1",
		"import zookeeper": "--from " + p.zooKeeper,
		"auth issuer add":  "ci --url https://" + p.endpoint,
		"cron":             "--check " + os.DevNull,
		"dev":              "",
		"serve":            "--data-dir data",
		"locks renew":      teamHandle,
		"locks release":    teamHandle,
		"jobs notify":      "-- true",
		"token check":      "x 1",
		"lock":             "x -- true",
		"once":             "x --every 1h -- true",
		"once run":         "x -- true",
		"elect":            "x -- true",
	}[path]
	if !ok {
		_, rest, _ = strings.Cut(cmd.Example, "conch "+path)
		rest = quotedString.ReplaceAllString(rest[:strings.IndexAny(rest+"\n", "\n|#<>")], "text")
		rest = exampleHost.ReplaceAllString(rest, "${1}"+p.endpoint)
	}
	return strings.Fields(path + " " + rest)
}

// teamHandle is a well-formed lock handle of the cell team.
const teamHandle = "lock1_AAAAAAAAAAAAAAAAAAAAAAEBdGVhbQBkZXBsb3kXXQdd"

var quotedString = regexp.MustCompile(`"[^"]*"`)

// exampleHost matches the addresses in examples, which a test must not contact.
var exampleHost = regexp.MustCompile(`(://)[^/\s]+|[\w.-]+\.[\w-]+:\d+`)

// TestNoCommandSilentlyIgnoresCellSetting runs every command with a cell from each source, and checks the behaviour of the command's scope.
func TestNoCommandSilentlyIgnoresCellSetting(t *testing.T) {
	tier.Require(t, tier.CI, "runs every command")
	p, file := newCellProbe(t), filepath.Join(t.TempDir(), "conch.toml")
	if err := os.WriteFile(file, []byte("cell = 'team'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	sources := map[string]map[string]string{"--cell": nil, "CONCH_CELL": {"CONCH_CELL": "team"}, "the file": {"CONCH_CONFIG": file}}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			walk(c)
		}
		if !cmd.HasParent() || (cmd.HasSubCommands() && app.CommandPath(cmd) != "once") {
			return // a group only lists its subcommands
		}
		if app.CommandPath(cmd) == "supervise" {
			return // it may replace this process by its program; see TestSupervisorHandsOverOnlyAfterAllWorkHasEnded
		}
		for source, env := range sources {
			if app.ScopeOf(cmd) == app.ScopeServer && source == "the file" {
				continue // the server would start; see TestServeIgnoresCellSettingInConfigFile
			}
			args, isFlag := p.validArguments(cmd), env == nil
			if isFlag {
				args = append([]string{"--cell", "team"}, args...)
			}
			got, cells := p.runCommand(env, args...)
			only := func(cell string) bool { return slices.Equal(cells, []string{cell}) }
			var ok bool
			var wantOutcome string
			switch s := app.ScopeOf(cmd); {
			case app.CommandPath(cmd) == "logout": // there is no saved login; see TestEachCellHasItsOwnLoginFile
				ok = len(cells) == 0
				wantOutcome = "no connection"
			case app.CommandPath(cmd) == "cron": // only its calls connect; see TestCronPassesFlagsAndVariablesToJobEnvironment
				ok = got.code == 0
				wantOutcome = "exit code 0"
			case s == app.ScopeCell:
				ok = only("team") || (len(cells) == 0 && got.code == app.ExitFailed && strings.Contains(got.err, `no data of cell "team"`))
				wantOutcome = `only the cell team, or no connection, exit code 1 and 'no data of cell "team"' in stderr`
			case s == app.ScopeNone:
				ok = len(cells) == 0 && strings.Contains(got.err, "--cell team has no effect") == isFlag
				wantOutcome = `no connection, and "--cell team has no effect" in stderr if and only if --cell is given`
			case s == app.ScopeServer:
				ok = got.code == app.ExitUsage && strings.Contains(got.err, `--cell "team"`)
				wantOutcome = `exit code 64 and '--cell "team"' in stderr`
			case !isFlag:
				ok = got.code != app.ExitUsage && !slices.Contains(cells, "team")
				wantOutcome = "no usage error and no connection to the cell team"
			case s == app.ScopeAllCells:
				ok = only(app.DefaultCell) && strings.Contains(got.err, "not only to --cell team")
				wantOutcome = `only the default cell, and "not only to --cell team" in stderr`
			case s == app.ScopeListing:
				ok = got.code != app.ExitUsage && len(cells) == 1 // see TestCellFlagFiltersCellListing
				wantOutcome = "no usage error and exactly 1 cell"
			default:
				ok = got.code == app.ExitUsage && len(cells) == 0 && strings.Contains(got.err, "--cell team")
				wantOutcome = `no connection, exit code 64 and "--cell team" in stderr`
			}
			if !ok {
				t.Errorf("conch %s, with the cell team set by %s: connected to the cells %q with %v, want %s",
					strings.Join(args, " "), source, cells, got, wantOutcome)
			}
		}
	}
	a, _, _ := newTestApp(nil, nil, nil)
	root := newRootCommand(a)
	root.InitDefaultHelpCmd()
	walk(root)
}

func TestCellFlagOverridesEnvironmentWhichOverridesConfigFile(t *testing.T) {
	p := newCellProbe(t)
	for _, tt := range []struct{ file, variable, line, want string }{
		{"cell = 'team'", "other", "status", "other"},
		{"cell = 'team'", "other", "--cell default status", "default"},
		{"cell = 'team'\nnmae = 'n1'", "", "status", ""},
		{"cell = ''", "", "status", ""},
		{"nmae = 'n1'", "", "status", ""},
		{"", "", "--cell team cells delete team", "default"},
		{"", "", "--cell team members ls", "team"},
	} {
		file := filepath.Join(t.TempDir(), "conch.toml")
		if err := os.WriteFile(file, []byte(tt.file), 0o600); err != nil {
			t.Fatal(err)
		}
		got, cells := p.runCommand(map[string]string{"CONCH_CONFIG": file, "CONCH_CELL": tt.variable}, strings.Fields(tt.line)...)
		if strings.Join(cells, " ") != tt.want || (got.code == app.ExitUsage) != (tt.want == "") {
			t.Errorf("conch %s with the file %q and CONCH_CELL=%q: connected to the cells %q with %v, want the cells %q and %s",
				tt.line, tt.file, tt.variable, cells, got, strings.Fields(tt.want),
				map[bool]string{true: "exit code 64", false: "no usage error"}[tt.want == ""])
		}
	}
}

// Logging out of one cell must not use the saved token of another cell.
func TestEachCellHasItsOwnLoginFile(t *testing.T) {
	a, _, _ := newTestApp(nil, nil, nil)
	a.ConfigDir = func() (string, error) { return "config", nil }
	a.Global = app.GlobalFlags{Endpoints: []string{app.DefaultEndpoint}, Cell: app.DefaultCell}
	first, err := a.LoginFile()
	a.Global.Cell = "team"
	second, err2 := a.LoginFile()
	if err != nil || err2 != nil {
		t.Errorf("LoginFile returned the error %v for the default cell and %v for the cell team, want none", err, err2)
	}
	if first == second {
		t.Errorf("both cells use the login file %q, want different files", first)
	}
}
