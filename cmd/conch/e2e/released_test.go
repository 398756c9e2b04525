package e2e

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestExitCodesAndJSONOutputMatchNewestRelease checks that a script that was written for the newest release sees the same
// exit codes and the same JSON when the command-line binary, the server or both are the current version.
func TestExitCodesAndJSONOutputMatchNewestRelease(t *testing.T) {
	tier.Require(t, tier.CI, "runs a script of several hundred commands four times")
	t.Parallel()
	then := released.Newest().NeedProgram(t)
	want := runCompatScript(t, then, then)
	checkEveryFieldCovered(t, want)
	for _, pair := range []struct{ name, client, server string }{
		{"current client and server", binary, binary},
		{"released client", then, binary},
		{"released server", binary, then},
	} {
		t.Run(pair.name, func(t *testing.T) {
			t.Parallel()
			got := runCompatScript(t, pair.client, pair.server)
			if len(got) != len(want) {
				t.Fatalf("the script recorded %d results, want %d as with the release", len(got), len(want))
			}
			for i, a := range want {
				if got[i].code != a.code {
					t.Errorf("%s: the exit code or HTTP status is %d, want %d as in the release: %v",
						a.request, got[i].code, a.code, got[i].output)
				}
				for _, difference := range findDifferences("", a.output, got[i].output) {
					t.Errorf("the output of %s differs from the release: %s", a.request, difference)
				}
			}
		})
	}
}

// varyingPaths matches the paths of values of which only the type is compared. Such values differ from run to run, or mean
// the same whatever their content.
var varyingPaths = regexp.MustCompile(
	`(?i)(token|session|revision|time|since|unix_?ms|remaining_?ms|delayed_?ms|elapsed_ms|heard_?ms|hold_ms|bytes|endpoints?(\[0\])?|file|` +
		`deadline_?ms|earlier\[\d+\]\.duration_ms|` +
		`\.(id|holder|message|reason|deadline|delayed_until|preempted_at|hash|index|ops|ops_per_second|pid|cmd|level|applied|peer|term)|` +
		`\.(created|expires|last|last_used|address|credential|begin|end|ended|started|called|CONCH_UNDER|handle|until)|latency_ms\.\w+|usage\.\w+|` +
		`\.position|labels\.worker|\.nodes\[0\]\.version|out\[\d+\]\.number|out\[0\]\.(version|commit|go))$`)

// readPosition matches the only values of a report that an upgrade may change. Stored tokens, sessions and times must be equal.
var readPosition = regexp.MustCompile(`^\[\d+\]\.revision$`)

// randomTokenID matches the IDs of access tokens.
var randomTokenID = regexp.MustCompile(`\b[a-z2-7]{16}\b`)

// sessionID matches the name of an audit event about a session. Session IDs vary, like the fields named session.
var sessionID = regexp.MustCompile(`^\d+$`)

// findDifferences returns what a script would find in then, but miss in now.
func findDifferences(at string, then, now any) []string {
	return findDifferencesExcept(varyingPaths, at, then, now)
}

// findDifferencesExcept is like findDifferences, with the given paths in place of varyingPaths.
func findDifferencesExcept(varying *regexp.Regexp, at string, then, now any) (out []string) {
	if reflect.TypeOf(then) != reflect.TypeOf(now) {
		return []string{fmt.Sprintf("%s is %s, the release has %s", at, toJSON(now), toJSON(then))}
	}
	switch then := then.(type) {
	case map[string]any:
		now := now.(map[string]any)
		for name, value := range then {
			if _, ok := now[name]; !ok {
				out = append(out, fmt.Sprintf("%s.%s is missing", at, name))
				continue
			}
			out = append(out, findDifferencesExcept(varying, at+"."+name, value, now[name])...)
		}
	case []any:
		now := now.([]any)
		if len(now) != len(then) {
			return []string{fmt.Sprintf("%s is %s, the release has %s", at, toJSON(now), toJSON(then))}
		}
		for i := range then {
			out = append(out, findDifferencesExcept(varying, at+"["+strconv.Itoa(i)+"]", then[i], now[i])...)
		}
	default:
		if strings.HasSuffix(at, ".sql") {
			return findMissingRoutines(at, fmt.Sprint(then), fmt.Sprint(now))
		}
		if then == now {
			return nil
		}
		if varying == varyingPaths && strings.HasSuffix(at, ".name") &&
			sessionID.MatchString(fmt.Sprint(then)) && sessionID.MatchString(fmt.Sprint(now)) {
			return nil
		}
		if randomTokenID.ReplaceAllString(fmt.Sprint(then), "") != randomTokenID.ReplaceAllString(fmt.Sprint(now), "") &&
			!varying.MatchString(at) {
			return []string{fmt.Sprintf("%s is %s, the release has %s", at, toJSON(now), toJSON(then))}
		}
	}
	return out
}

// sqlRoutine matches the signature of a routine in the script of conch fence sql.
var sqlRoutine = regexp.MustCompile(`CREATE OR REPLACE (FUNCTION|PROCEDURE) .*`)

// findMissingRoutines returns the routines of a released SQL script that the current script does not create with the same signature.
// TestReleasedFenceSchemaSurvivesUpgradeAndRollback compares their behaviour in PostgreSQL.
func findMissingRoutines(at, then, now string) (out []string) {
	routines := sqlRoutine.FindAllString(then, -1)
	if len(routines) == 0 {
		return []string{at + " of the release has no routine, want an SQL script"}
	}
	for _, routine := range routines {
		if !slices.Contains(sqlRoutine.FindAllString(now, -1), routine) {
			out = append(out, fmt.Sprintf("%s lacks %q", at, routine))
		}
	}
	return out
}

func toJSON(v any) []byte {
	text, _ := json.Marshal(v) // The value was decoded from JSON.
	return text
}

// uncoveredFields are the fields that the script cannot trigger. They need TLS, several nodes, little memory or disk, years of time,
// clients of other systems, a failed health check, a silent candidate, or a login provider. Some are not printed, but stored by
// conch jobs notify.
var uncoveredFields = []string{
	"accepts_clients", "accepts_peers", "admin_pending", "anonymous_sessions", "awaits", "backup_time", "by_certificate", "by_identity",
	"certificate_expires", "certificates", "changed", "circle", "client", "client_connections", "client_id", "client_secret",
	"cluster_key", "config_warnings", "data_dir", "dials_peers", "differs_index", "disagree", "doors", "drained", "ends", "ephemeral",
	"error", "expired", "expiring", "exposed", "foreign_acl", "hosted", "kept", "last_client", "last_client_at", "last_token", "late",
	"leased", "leaving", "level_waits", "longest_hold_ms", "looks", "member", "memory_warning", "moved", "no_replica", "no_standby",
	"other_administrators", "overdue_ms", "own", "period_ms", "plain_text", "providers", "rejected", "round_trip_us", "sent_ms", "severe",
	"short_of_memory", "spare", "success_ms", "too_large", "unfit", "unhealthy", "usual_ms",
}

// checkEveryFieldCovered fails unless the responses have every JSON field that the released source names, because an
// unseen field is not compared. The fields in uncoveredFields must at least still be in today's source.
func checkEveryFieldCovered(t *testing.T, answers []recordedResult) {
	t.Helper()
	seen := make(map[string]bool)
	var look func(any)
	look = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for name, value := range v {
				seen[name] = true
				look(value)
			}
		case []any:
			for _, value := range v {
				look(value)
			}
		}
	}
	for _, a := range answers {
		look(a.output)
	}
	var missing []string
	current := fieldNames(t, "../../..")
	for _, name := range fieldNames(t, released.Newest().NeedSource(t)) {
		if seen[name] {
			continue
		}
		missing = append(missing, name)
		if !slices.Contains(current, name) {
			t.Errorf("the current source lacks the release's JSON field %q, want every released field kept", name)
		}
	}
	if !slices.Equal(missing, uncoveredFields) {
		t.Errorf("the release's JSON fields that the script does not cover are %q, want those in uncoveredFields: %q",
			missing, uncoveredFields)
	}
}

// fieldNames returns the names in the JSON tags of a source tree, and the keys of the maps that the source prints.
func fieldNames(t *testing.T, root string) []string {
	t.Helper()
	tag := regexp.MustCompile("json:\"([a-z0-9_]+)")
	var out []string
	for _, dir := range []string{"sdk", "sdk/admin", "cmd/conch/report", "cmd/conch/cli", "cmd/conch/cli/*"} {
		files, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(parsed, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.Field:
					if n.Tag != nil {
						if name := tag.FindStringSubmatch(n.Tag.Value); name != nil {
							out = append(out, name[1])
						}
					}
				case *ast.CompositeLit:
					if m, ok := n.Type.(*ast.MapType); !ok || fmt.Sprint(m.Value) != "any" {
						return true
					}
					for _, element := range n.Elts {
						if key, ok := element.(*ast.KeyValueExpr).Key.(*ast.BasicLit); ok {
							name, err := strconv.Unquote(key.Value)
							if err != nil {
								t.Fatal(err)
							}
							out = append(out, name)
						}
					}
				}
				return true
			})
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// TestJSONComparisonReportsChangesAndIgnoresAddedFields checks that findDifferences reports missing and changed values at any depth, and
// ignores added fields.
func TestJSONComparisonReportsChangesAndIgnoresAddedFields(t *testing.T) {
	then := parseJSONLines([]byte(`{"locks":[{"name":"a","mode":"shared","token":5}],"more":false}`))
	for now, want := range map[string]string{
		`{"locks":[{"name":"a","mode":"shared","token":7,"new":1}],"more":false,"new":1}`: "",

		`{"locks":[{"name":"a","mode":"shared","token":"5"}],"more":false}`:  "[0].locks[0].token is \"5\", the release has 5",
		`{"locks":[{"name":"a","mode":"exclusive","token":5}],"more":false}`: `[0].locks[0].mode is "exclusive", the release has "shared"`,
		`{"locks":[{"name":"a","token":5}],"more":false}`:                    "[0].locks[0].mode is missing",

		`{"locks":[],"more":false}`: `[0].locks is [], the release has [{"mode":"shared","name":"a","token":5}]`,
	} {
		if got := strings.Join(findDifferences("", any(then), any(parseJSONLines([]byte(now)))), "; "); got != want {
			t.Errorf("findDifferences for %s = %q, want %q", now, got, want)
		}
	}
}
