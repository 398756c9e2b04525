package server

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// applyConfigFile sets the flags of conch serve from the configuration file, unless the command line or environment has set
// them. It returns nil if file is empty.
func applyConfigFile(cmd *cobra.Command, file string) (*configFile, error) {
	if file == "" {
		return nil, nil
	}
	values, err := config.ReadFile(file, app.ConfigFileSchema(cmd))
	if err != nil {
		return nil, app.UsageErrorf("%v", err)
	}
	for _, name := range app.ConfigFileSchema(cmd).Keys() {
		value, ok := values[name]
		if !ok || name == "cell" || cmd.Flags().Changed(name) {
			continue
		}
		f := cmd.Flags().Lookup(name)
		if err := f.Value.Set(value); err != nil { // Flags().Set would mark the flag as changed on the command line
			return nil, app.UsageErrorf("configuration file %s: %s: %q: %v", file, name, value, err)
		}
		app.SetSource(f, fmt.Sprintf("configuration file %s: %s", file, name))
	}
	if err := app.CheckSecretFileFlags(cmd); err != nil {
		return nil, err
	}
	return &configFile{cmd: cmd, path: file, initialValues: values}, nil
}

// configFile is the configuration file of a running node.
type configFile struct {
	cmd           *cobra.Command
	path          string
	initialValues map[string]string // the file's settings when the node started
}

// read rereads the file. It returns the effective log level, and the names of other settings that have changed since the node
// started.
func (s *configFile) read() (level zerolog.Level, others []string, err error) {
	values, err := config.ReadFile(s.path, app.ConfigFileSchema(s.cmd))
	if err != nil {
		return 0, nil, err
	}
	f := s.cmd.Flags().Lookup(config.KeyLogLevel)
	if !f.Changed { // a flag or environment variable overrides the file
		text, ok := values[config.KeyLogLevel]
		if !ok {
			text = f.DefValue
		}
		if err := f.Value.Set(text); err != nil {
			return 0, nil, err
		}
	}
	if err := config.CheckLogLevel(f.Value.String()); err != nil {
		return 0, nil, err
	}
	level, err = zerolog.ParseLevel(f.Value.String())
	others = slices.DeleteFunc(changedKeys(s.initialValues, values), func(k string) bool { return k == config.KeyLogLevel || k == "cell" })
	return level, others, err
}

// changedKeys returns the keys whose values differ between a and b.
func changedKeys(a, b map[string]string) []string {
	keys := maps.Clone(a)
	maps.Copy(keys, b)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(k string) bool { return a[k] == b[k] })
}
