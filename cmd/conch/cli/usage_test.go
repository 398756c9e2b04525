package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/bounds"
)

// TestInvalidCommandLineExitsWith64AndNamesTheMistake checks that an invalid command line is reported with exit code 64, without needing
// a cluster.
func TestInvalidCommandLineExitsWith64AndNamesTheMistake(t *testing.T) {
	long := strings.Repeat("n", 513)
	tests := []struct {
		args []string
		says string
	}{
		{[]string{"nonsense"}, `unknown command "nonsense"`},
		{[]string{"locks"}, "missing subcommand: conch locks acquire|break|history|keys|ls|release|renew|resize|show|top|watch"},
		{[]string{"locks", "nonsense"},
			`unknown command "nonsense": expected conch locks acquire|break|history|keys|ls|release|renew|resize|show|top|watch`},
		{[]string{"status", "--nonsense"}, "unknown flag: --nonsense"},
		{[]string{"status", "extra"}, `unexpected argument "extra"`},
		{[]string{"status", "-o", "yaml"}, `--output must be text or json, got "yaml"`},
		{[]string{"status", "--timeout", "0s"}, "--timeout must be positive, such as 5s, got 0s"},
		{[]string{"status", "--timeout", "soon"}, `invalid argument "soon" for "--timeout"`},
		{[]string{"status", "--endpoints", "a"}, `--endpoints: "a": must be HOST:PORT`},
		{[]string{"status", "--endpoints", "a:0"}, `"a:0": the port must be between 1 and 65535`},
		{[]string{"status", "--cell", ""}, "--cell must not be empty"},
		{[]string{"status", "--cert", "x"}, `--cert and --key must be used together, got --cert "x" and --key ""`},
		{[]string{"status", "--cacert", "/no/such/file"}, "--cacert: open /no/such/file"},

		{[]string{"lock"}, "NAME is missing"},
		{[]string{"lock", "x", "ls"}, "put -- before the command: conch lock x -- ls"},
		{[]string{"lock", "show", "x"}, "did you mean conch locks show x? (to run a command: conch lock NAME -- CMD)"},
		{[]string{"elect", "--ttl", "5s", "history", "x"}, "did you mean conch elections history x?"},
		{[]string{"lock", "x", "--"}, "missing command after --"},
		{[]string{"lock", "", "--", "true"}, `NAME "": a name must be 1 to 512 bytes of UTF-8 without control characters: it is empty`},
		{[]string{"lock", long, "--", "true"}, "it has 513 bytes"},
		{[]string{"lock", "a\tb", "--", "true"}, `NAME "a\tb": a name must be 1 to 512 bytes of UTF-8 without control characters: it has the control character U+0009 at byte 1`},
		{[]string{"lock", "a\x7f", "--", "true"}, "U+007F at byte 1"},
		{[]string{"lock", "\xff", "--", "true"}, "it is not UTF-8"},
		{[]string{"lock", "x", "--and", "\n", "--", "true"}, `--and "\n"`},
		{[]string{"lock", "x", "--and", "x", "--", "true"}, `--and "x": the lock is listed twice`},
		{[]string{"lock", "x", "--ttl", "499ms", "--", "true"}, "--ttl must be between 500ms and 24h, got 499ms"},
		{[]string{"lock", "x", "--ttl", "25h", "--", "true"}, "--ttl must be between 500ms and 24h, got 25h"},
		{[]string{"lock", "x", "--ttl", "1s500us", "--", "true"}, "whole number of milliseconds"},
		{[]string{"lock", "x", "--wait", "-1s", "--", "true"}, "--wait must not be negative, got -1s"},
		{[]string{"lock", "x", "--wait", "1s", "--try", "--", "true"}, "--try and --wait 1s"},
		{[]string{"lock", "x", "--permits", "2", "--", "true"}, "--permits requires --capacity"},
		{[]string{"lock", "x", "--permits", "3", "--capacity", "2", "--", "true"}, "--permits must be between 1 and --capacity (2), got 3"},
		{[]string{"lock", "x", "--permits", "1", "--capacity", "2", "--shared", "--", "true"}, "--shared and --permits 1"},
		{[]string{"lock", "x", "--lock-delay", "2h", "--", "true"}, "--lock-delay must be between 0s and 1h, got 2h"},
		{[]string{"lock", "x", "--kill-after", "-1s", "--", "true"}, "--kill-after must not be negative, got -1s"},
		{[]string{"lock", "x", "-E", "256", "--", "true"}, "-E must be between 0 and 255, got 256"},
		{[]string{"lock", "x", "--label", "novalue", "--", "true"}, `--label must be KEY=VALUE, got "novalue"`},
		{[]string{"lock", "x", "--label", "k=" + strings.Repeat("v", 257), "--", "true"}, "the value at most 256"},

		{[]string{"lock", "x", "--at-least", "2h", "--", "true"},
			"--at-least must be between 0s and 1h, got 2h; use conch once for longer periods"},
		{[]string{"lock", "x", "--at-least", "1s", "--shared", "--", "true"}, "requires an exclusive lock"},
		{[]string{"lock", "x", "--fence", "--shared", "--", "true"}, "--fence requires an exclusive lock"},
		{[]string{"lock", "x", "--fence", "--permits", "1", "--capacity", "2", "--", "true"}, "--fence requires an exclusive lock"},
		{[]string{"lock", "x", "--fence"}, "--fence requires a command"},
		{[]string{"elect", "x", "--fence"}, "--fence requires a command"},
		{[]string{"lock", "x", "--on-contention", "STOP", "--", "true"}, "must be one of HUP, INT, QUIT, TERM, USR1, USR2"},
		{[]string{"lock", "x", "--on-contention", "USR1"}, "--on-contention USR1 requires a command after --"},
		{[]string{"lock", "x", "--watch-file", "f"}, `--watch-file "f" requires a command after --`},
		{[]string{"lock", "x", "--watch-file", "f", "--stale", "0s", "--", "true"}, "--stale must be positive, got 0s"},
		{[]string{"lock", "x", "--stale", "1s", "--", "true"}, "--stale 1s requires --watch-file"},
		{[]string{"elect", "x", "--at-most", "9000h", "--", "true"}, "--at-most must be between 0s and 8760h, got 9000h"},

		{[]string{"once"}, "NAME is missing"},
		{[]string{"once", "x"}, "missing command: put it after --"},
		{[]string{"once", "x", "--every", "1h", "df", "-h"}, "put -- before the command: conch once x --every 1h -- df -h"},
		{[]string{"once", "x", "--", "true"}, "--every is required"},
		{[]string{"once", "x", "--every", "0.5s", "--", "true"}, "--every: invalid period 500ms: must be between 1s and 366d"},
		{[]string{"once", "x", "--every", "1.0005s", "--", "true"}, "whole number of milliseconds"},
		{[]string{"once", "x", "--every", "1d", "--at", "25:00", "--", "true"}, `--at must be a time of day such as 02:30, got "25:00"`},
		{[]string{"once", "x", "--every", "1d", "-E", "-1", "--", "true"}, "-E must be between 0 and 255, got -1"},
		{[]string{"once", "a\tb", "--every", "1d", "--", "true"}, `NAME "a\tb"`},
		{[]string{"once", "status", "--every", "1h"}, "missing command: put it after --"},
		{[]string{"jobs", "status", "--", "df", "--every"}, `unexpected argument "--every"`},
		{[]string{"jobs", "status", "a\tb"}, `NAME "a\tb"`},

		{[]string{"locks", "show", "\x00"}, `NAME "\x00"`},
		{[]string{"locks", "ls", "a\nb"}, `PREFIX "a\nb"`},
		{[]string{"locks", "history", "x", "--limit", "-1"}, "--limit must not be negative, got -1"},
		{[]string{"locks", "break", "x"}, "--token is required"},
		{[]string{"locks", "break", "x", "--token", "0"}, `--token must be a positive integer, got "0"`},
		{[]string{"locks", "break", "x", "--token", "1"}, "--reason is required"},
		{[]string{"locks", "break", "x", "--token", "1", "--reason", strings.Repeat("r", 257)},
			"at most 256 bytes of UTF-8, got 257 bytes"},
		{[]string{"snapshot", "save", ""}, `FILE must not be empty`},
		{[]string{"snapshot", "save", "x", "--every", "1ms"}, "--every must be at least 1s, got 1ms"},
		{[]string{"snapshot", "save", "x", "--keep", "0"}, "--keep must be at least 1, got 0"},
		{[]string{"snapshot", "verify", ""}, `FILE must not be empty`},
		{[]string{"snapshot", "verify", "testdata"}, "testdata is a directory: give the name of one backup in it"},
		{[]string{"snapshot", "restore", "x"}, "--data-dir is required"},
		{[]string{"snapshot", "restore", "x", "--data-dir", "d", "--peer", "n1"}, `peer address: invalid address "n1"`},
		{[]string{"snapshot", "restore", "x", "--data-dir", "d", "--name", "a b"}, `node name: invalid name "a b"`},
		{[]string{"elect"}, "NAME is missing"},
		{[]string{"elect", "x", "ls"}, "put -- before the command: conch elect x -- ls"},
		{[]string{"elect", "x", "--"}, "missing command after --"},
		{[]string{"elect", "a\tb"}, `NAME "a\tb"`},
		{[]string{"elect", "x", "--ttl", "1ms"}, "--ttl must be between 500ms and 24h, got 1ms"},
		{[]string{"elect", "x", "--value", strings.Repeat("v", 64<<10+1)}, "--value must be at most 65536 bytes, got 65537"},
		{[]string{"elect", "x", "--wait", "1s", "--try"}, "--try and --wait 1s"},
		{[]string{"elect", "x", "--wait", "-1s"}, "--wait must not be negative, got -1s"},
		{[]string{"elect", "x", "--priority", "1001"}, "--priority must be between -1000 and 1000, got 1001"},
		{[]string{"elect", "x", "--tenure", "721h"}, "--tenure must be between 0s and 720h, got 721h"},
		{[]string{"elect", "x", "--aging", "1ms"}, "--aging must be between"},
		{[]string{"elect", "x", "--kill-after", "-1s"}, "--kill-after must not be negative, got -1s"},
		{[]string{"elect", "x", "-E", "-1"}, "-E must be between 0 and 255, got -1"},
		{[]string{"elect", "x", "--label", "novalue"}, `--label must be KEY=VALUE, got "novalue"`},
		{[]string{"elections"}, "missing subcommand: conch elections history|ls|observe|proclaim|resign|rm|show|transfer"},
		{[]string{"elections", "show", ""}, `NAME ""`},
		{[]string{"elections", "observe", ""}, `NAME ""`},
		{[]string{"elections", "observe", "x", "--from-revision", "-1"}, "invalid argument"},
		{[]string{"elections", "history", "x", "--limit", "-1"}, "--limit must not be negative, got -1"},
		{[]string{"elections", "proclaim", "x"}, "VALUE is missing"},
		{[]string{"elections", "proclaim", "x", strings.Repeat("v", 64<<10+1)}, "VALUE must be at most 65536 bytes"},
		{[]string{"elections", "proclaim", "x", "v", "--token", "0"}, `--token must be a positive integer, got "0"`},
		{[]string{"elections", "resign", "x", "--token", "t"}, `--token must be a positive integer, got "t"`},
		{[]string{"elections", "resign", "x", "--reason", strings.Repeat("r", 257)}, "at most 256 bytes"},
		{[]string{"elections", "transfer", "x"}, "--to is required: list the candidates with conch elections show x"},
		{[]string{"token", "check", "x"}, "TOKEN is missing"},
		{[]string{"token", "check", "x", "-1"}, `TOKEN must be a positive integer, got "-1"`},
		{[]string{"token", "check", "x", "1e3"}, `TOKEN must be a positive integer, got "1e3"`},
		{[]string{"sessions", "show", "abc"}, `ID must be a positive integer, got "abc"`},
		{[]string{"sessions", "end", "3"}, "--reason is required"},
		{[]string{"leader", "transfer", ""}, `NODE must not be empty`},
		{[]string{"completion", "tcsh"}, `SHELL must be bash, zsh, fish or powershell, got "tcsh"`},

		{[]string{"kv", "get", ""}, `KEY must not be empty`},
		{[]string{"kv", "get", "k", "--limit", "-1"}, "--limit must not be negative, got -1"},
		{[]string{"kv", "get", "k", "--prefix", "--order", "age"}, `--order must be key, version, create, mod or value, got "age"`},
		{[]string{"kv", "watch", "k", "--no-put", "--no-delete"}, "--no-put and --no-delete cannot be used together"},
		{[]string{"kv", "put", "k"}, "VALUE is missing"},
		{[]string{"kv", "put", "k", strings.Repeat("x", bounds.Value+1)}, "at most 1562624 bytes"},
		{[]string{"kv", "put", "k", "v", "--if-absent", "--if-mod-revision", "3"}, "--if-absent and --if-mod-revision 3"},
		{[]string{"kv", "put", "k", "-foo"}, "unknown shorthand flag: 'f' in -foo; put an argument that starts with - after --"},
		{[]string{"kv", "get", "k", "--raw", "--prefix"}, "--raw cannot be used with --prefix"},
		{[]string{"status", "--timeout", "30"}, "the unit is missing: write 30s for seconds"},
		{[]string{"status", "--endpoints", "a:1,,b:1"}, "item 2 of the list is empty"},
		{[]string{"status", "--endpoints", "https://a:1"}, "https:// requires --cacert FILE"},
		{[]string{"serve", "--data-dir", "x", "--listen-client", "https://127.0.0.1:1"},
			"--listen-client with https:// requires TLS: set --cert, --key and --cacert"},
		{[]string{"kv", "del", "k", "--prefix", "--if-value", "v"}, "--prefix cannot be used with --if-value"},
		{[]string{"kv", "txn"}, "standard input contains no transaction"},
		{[]string{"kv", "watch", "k", "--"}, "missing command after --"},
		{[]string{"kv", "compact", "x"}, `REVISION must be a positive integer, got "x"`},

		{strings.Fields("elect a --shards 0 -- true"), "--shards must be between 1 and 1024, got 0"},
		{strings.Fields("elect a --shards 1025 -- true"), "--shards must be between 1 and 1024, got 1025"},
		{strings.Fields("elect a --shards 2"), "--shards requires a command"},
		{strings.Fields("elect a/ --shards 2 -- true"), "must not end in a slash"},
		{strings.Fields("elect a --shards 2 --try -- true"), "--shards and --try cannot be used together"},
		{strings.Fields("elect a --shards 2 --preempt -- true"), "--shards and --preempt cannot be used together"},
		{strings.Fields("elect a --shards 2 --leftovers leave -- true"), "--shards and --leftovers leave cannot be used together"},
		{strings.Fields("elect a --shards 2 --listen-health 127.0.0.1:1 -- true"), "--shards and --listen-health cannot be used together"},

		{[]string{"bench", "everything"}, `LOAD must be own (one lock per client), contended (one lock for all) or kv, got "everything"`},
		{[]string{"bench", "own", "--clients", "0"}, "--clients must be between 1 and 10000, got 0"},
		{[]string{"bench", "own", "--duration", "0s"}, "--duration must be positive and at most 1h, got 0s"},
		{[]string{"dev", "--nodes", "0"}, "--nodes must be between 1 and 9, got 0"},
		{[]string{"dev", "--listen", "nowhere"}, `--listen: "nowhere": must be HOST:PORT`},
		{[]string{"dev", "--listen", ":7654"}, `--listen must be a specific address such as 127.0.0.1:7654, got ":7654"`},
		{[]string{"dev", "--listen", "192.0.2.1:65500"}, "is not a loopback address"},
		{[]string{"dev", "--listen", "192.0.2.1:65500", "--insecure"}, "the port must be at most"},
		{[]string{"dev", "--listen", "127.0.0.1:65500"}, "the port must be at most 65432 with --nodes 3"},
		{[]string{"dev", "--listen", "127.0.0.1:0", "--data-dir", "x"}, "choose a fixed port"},
		{[]string{"dev", "--cell", "other"}, `--cell "other" cannot be used with a server`},
		{[]string{"dev", "--cert", "c", "--key", "k"}, "TLS requires a certificate, a key and a CA certificate"},
	}
	for _, tt := range tests {
		name := strings.Join(tt.args, " ")
		t.Run(name[:min(len(name), 60)], func(t *testing.T) {
			a, out, errs := newTestApp(nil, errors.New("unexpected connection to a cluster"), nil)
			code := runCommandLine(a, tt.args)
			checkExit(t, "conch", commandResult{code, out.String(), errs.String()}, 64, tt.says)
			if out.Len() > 0 {
				t.Errorf("conch %.60s: stdout is %q, want none", name, out)
			}
			if !strings.HasPrefix(errs.String(), "conch: ") || !strings.HasSuffix(errs.String(), " --help.\n") {
				t.Errorf("conch %.60s: stderr is %q, want the prefix \"conch: \" and the suffix \" --help.\"", name, errs)
			}
		})
	}
}

func TestUsageErrorHidesDatabasePasswordGivenToFenceFlag(t *testing.T) {
	for _, line := range []string{
		"lock x --fence postgres://user:SECRET@host/db -- true",
		"lock x --fence postgres://user:SECRET@host/db true",
		"lock --fence postgresql://user:SECRET@host/db -- true",
		"elect x --fence password=SECRET -- true",
		"once --fence postgresql+asyncpg://user:SECRET@host/db x --every 1h -- true",
		"once run x -o json --fence jdbc:postgresql://host/db?password=SECRET -- true",
	} {
		a, _, errs := newTestApp(nil, errors.New("unexpected connection to a cluster"), nil)
		code := runCommandLine(a, strings.Fields(line))
		if code != 64 || !strings.Contains(errs.String(), "CONCH_FENCE_URL") {
			t.Errorf("conch %s: got exit code %d and stderr %q, want 64 and CONCH_FENCE_URL in stderr", line, code, errs)
		}
		if strings.Contains(errs.String(), "SECRET") {
			t.Errorf("conch %s: stderr is %q, want the password SECRET hidden", line, errs)
		}
	}
}

func TestUsageErrorIsPrintedAsJSONWhenOutputFormatIsJSON(t *testing.T) {
	for _, a := range [][]string{{"-o", "json", "locks", "show"}, {"locks", "show"}} {
		app, _, errs := newTestApp(nil, nil, map[string]string{"CONCH_OUTPUT": "json"})
		code := runCommandLine(app, a)
		if code != 64 || errs.String() != `{"code":"USAGE","message":"NAME is missing","definite":true}`+"\n" {
			t.Errorf("conch %q: got exit code %d and stderr %q, want exit code 64 and stderr %q",
				a, code, errs, `{"code":"USAGE","message":"NAME is missing","definite":true}`+"\n")
		}
	}
}

// TestFlagOverridesEnvironmentVariable checks that a flag overrides its environment variable, and that the error for an
// invalid variable names the variable.
func TestFlagOverridesEnvironmentVariable(t *testing.T) {
	env := map[string]string{
		"CONCH_TTL": "3s", "CONCH_LABEL": "a=1,b=2", "CONCH_TRY": "true", "CONCH_CONFLICT_EXIT_CODE": "7",
		"CONCH_TOKEN": "5", "CONCH_TIMEOUT": "",
	}
	a, _, _ := newTestApp(nil, nil, env)
	cmd := newRootCommand(a)
	lock, _, err := cmd.Find([]string{"lock"})
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.ParseFlags([]string{"--ttl", "4s"}); err != nil {
		t.Fatal(err)
	}
	if err := a.ApplyEnvironment(lock); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"ttl": "4s", "label": "[a=1,b=2]", "try": "true", "conflict-exit-code": "7", "timeout": "5s",
	} {
		if got := lock.Flags().Lookup(flag).Value.String(); got != want {
			t.Errorf("lock --ttl 4s with the environment %v: --%s is %s, want %s", env, flag, got, want)
		}
	}
	a, _, errs := newTestApp(nil, nil, map[string]string{"CONCH_TTL": "often"})
	if code := runCommandLine(a, []string{"lock", "x"}); code != 64 || !strings.Contains(errs.String(), `CONCH_TTL="often": `) {
		t.Errorf("lock with an invalid CONCH_TTL: got exit code %d and stderr %q, want exit code 64 and %q in stderr",
			code, errs, `CONCH_TTL="often": `)
	}
}

// TestLocksBreakDoesNotReadTokenFlagFromInheritedVariable checks that the variables that conch sets for a command under a lock are not
// read as flags by nested conch commands.
func TestLocksBreakDoesNotReadTokenFlagFromInheritedVariable(t *testing.T) {
	env := map[string]string{"CONCH_TOKEN": "91", "CONCH_SESSION": "17", "CONCH_LOCK": "x"}
	a, _, errs := newTestApp(nil, nil, env)
	code := runCommandLine(a, []string{"locks", "break", "y", "--reason", "r"})
	if code != 64 || !strings.Contains(errs.String(), "--token is required") {
		t.Errorf("locks break with an inherited CONCH_TOKEN: got exit code %d and stderr %q, want exit code 64 and %q in stderr",
			code, errs, "--token is required")
	}
}
