package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestNestedCommandsInheritConnectionSettings checks that nested conch commands reach the same cluster. This includes TLS, a different
// working directory, and conch kv watch, where CONCH_KEY is the key of the event.
func TestNestedCommandsInheritConnectionSettings(t *testing.T) {
	for _, name := range []string{"CONCH_CACERT", "CONCH_CERT", "CONCH_CELL"} {
		t.Setenv(name, "of an outer command")
	}
	t.Setenv("CONCH_KEY", "of an event")
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	a := &App{
		Getenv:  os.LookupEnv,
		Environ: os.Environ,
		Global:  GlobalFlags{Endpoints: []string{"a:1", "b:2"}, Cell: DefaultCell, CACert: "ca.pem", Cert: "/tls/c.pem", Key: "c.key"},
	}
	told := map[string]string{}
	for _, kv := range a.ChildEnvironment(nil, "CONCH_EVENT=put") {
		name, value, _ := strings.Cut(kv, "=")
		if _, twice := told[name]; twice {
			t.Errorf("the child's environment sets %s twice, want once", name)
		}
		told[name] = value
	}
	inner := &App{Getenv: func(name string) (string, bool) {
		value, ok := told[name]
		return value, ok
	}}
	cmd := &cobra.Command{}
	inner.Global.Register(cmd.Flags())
	if err := inner.ApplyEnvironment(cmd); err != nil {
		t.Fatal(err)
	}
	got := inner.Global
	if strings.Join(got.Endpoints, ",") != "a:1,b:2" {
		t.Errorf("the nested command has the endpoints %q, want a:1 and b:2", got.Endpoints)
	}
	if got.Cell != DefaultCell {
		t.Errorf("the nested command has the cell %q, want %q", got.Cell, DefaultCell)
	}
	if got.CACert != filepath.Join(dir, "ca.pem") {
		t.Errorf("the nested command has --cacert %q, want ca.pem in %s", got.CACert, dir)
	}
	if got.Cert != "/tls/c.pem" {
		t.Errorf("the nested command has --cert %q, want /tls/c.pem", got.Cert)
	}
	if got.Key != filepath.Join(dir, "c.key") {
		t.Errorf("the nested command has --key %q, want c.key in %s", got.Key, dir)
	}

	a.Global.CACert, a.Global.Cert, a.Global.Key = "", "", ""
	for _, kv := range a.ChildEnvironment(nil) {
		if strings.HasPrefix(kv, "CONCH_C") || strings.HasPrefix(kv, tlsKeyVariable) {
			t.Errorf("without TLS, the child's environment has %s, want no TLS or cell variable", kv)
		}
	}
	delete(told, tlsKeyVariable)
	if value, ok := inner.lookupFlagEnv(cmd.Flags().Lookup("key")); ok {
		t.Errorf("under kv watch, --key is read from the event's key as %q, want it unset", value)
	}
	delete(told, EventVariable)
	if value, _ := inner.lookupFlagEnv(cmd.Flags().Lookup("key")); value != "of an event" {
		t.Errorf("outside kv watch, --key is %q, want the value of CONCH_KEY, \"of an event\"", value)
	}
}
