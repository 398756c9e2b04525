package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestWayToTheClusterIsHandedDown checks that nested conch commands reach the same cluster. This includes TLS, a different
// working directory, and conch kv watch, where CONCH_KEY is the key of the event.
func TestWayToTheClusterIsHandedDown(t *testing.T) {
	for _, name := range []string{"CONCH_CACERT", "CONCH_CERT", "CONCH_CELL"} {
		t.Setenv(name, "of an outer command")
	}
	t.Setenv("CONCH_KEY", "of an event")
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	a := &App{
		Environ: os.Environ,
		Global:  GlobalFlags{Endpoints: []string{"a:1", "b:2"}, Cell: DefaultCell, CACert: "ca.pem", Cert: "/tls/c.pem", Key: "c.key"},
	}
	told := map[string]string{}
	for _, kv := range a.ChildEnvironment(nil, "CONCH_EVENT=put") {
		name, value, _ := strings.Cut(kv, "=")
		if _, twice := told[name]; twice {
			t.Errorf("%s is there twice", name)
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
	if strings.Join(got.Endpoints, ",") != "a:1,b:2" || got.Cell != DefaultCell || got.CACert != filepath.Join(dir, "ca.pem") ||
		got.Cert != "/tls/c.pem" || got.Key != filepath.Join(dir, "c.key") {
		t.Errorf("an inner command has %+v", got)
	}

	a.Global.CACert, a.Global.Cert, a.Global.Key = "", "", ""
	for _, kv := range a.ChildEnvironment(nil) {
		if strings.HasPrefix(kv, "CONCH_C") || strings.HasPrefix(kv, tlsKeyVariable) {
			t.Errorf("without TLS it has %s", kv)
		}
	}
	delete(told, tlsKeyVariable)
	if value, ok := inner.lookupFlagEnv(cmd.Flags().Lookup("key")); ok {
		t.Errorf("the key of an event is taken for --key %s", value)
	}
	delete(told, EventVariable)
	if value, _ := inner.lookupFlagEnv(cmd.Flags().Lookup("key")); value != "of an event" {
		t.Errorf("--key from CONCH_KEY is %q", value)
	}
}
