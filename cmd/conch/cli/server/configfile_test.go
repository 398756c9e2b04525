package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// A node and the commands on its machine share one configuration file.
func TestServeIgnoresCellSettingInConfigFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	if err := os.WriteFile(file, []byte("cell = 'team'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, serve := &app.App{}, ServeCommand()
	root := &cobra.Command{}
	root.AddCommand(serve)
	a.Global.Register(root.PersistentFlags())
	_, err := applyConfigFile(serve, file)
	if err != nil || a.Global.Cell != app.DefaultCell {
		t.Errorf("after applyConfigFile, the cell is %q and the error %v, want %q and none", a.Global.Cell, err, app.DefaultCell)
	}
}

// Every flag accepts the TOML value of its type, and also that value as a string.
func TestConfigFileAcceptsEveryFlagAsTypedValueOrString(t *testing.T) {
	samples := map[string]struct{ natural, quoted, want string }{
		"bool":        {`true`, `"true"`, "true"},
		"int":         {`3`, `"3"`, "3"},
		"uint64":      {`3`, `"3"`, "3"},
		"duration":    {`"3s"`, `"3s"`, "3s"},
		"string":      {`"a"`, `"a"`, "a"},
		"stringSlice": {`["a", "b"]`, `"a,b"`, "[a,b]"},
	}
	file := filepath.Join(t.TempDir(), "conch.toml")
	ServeCommand().Flags().VisitAll(func(f *pflag.Flag) {
		sample, ok := samples[f.Value.Type()]
		if !ok {
			t.Errorf("--%s has the type %s, want a type with a TOML sample: add it to config.Schema and this test", f.Name, f.Value.Type())
		}
		if !ok || f.Name == "config" || f.Name == app.CheckExposureFlag {
			return
		}
		for _, value := range []string{sample.natural, sample.quoted} {
			if err := os.WriteFile(file, fmt.Appendf(nil, "%s = %s\n", f.Name, value), 0o600); err != nil {
				t.Fatal(err)
			}
			serve := ServeCommand()
			if _, err := applyConfigFile(serve, file); err != nil {
				t.Errorf("the setting %s = %s is rejected: %v", f.Name, value, err)
			} else if got := serve.Flags().Lookup(f.Name).Value.String(); got != sample.want {
				t.Errorf("%s = %s sets the flag to %s, want %s", f.Name, value, got, sample.want)
			}
		}
	})
}

func TestChangedKeysListsEditsAdditionsAndRemovals(t *testing.T) {
	got := changedKeys(map[string]string{"a": "1", "b": "1", "c": "1"}, map[string]string{"a": "1", "b": "2", "d": "1"})
	if want := []string{"b", "c", "d"}; !slices.Equal(got, want) {
		t.Errorf("changedKeys = %v, want %v", got, want)
	}
}
