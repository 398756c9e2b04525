package cli

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// Every list flag of every command accepts spaces around its items.
func TestCommaSeparatedFlagsAcceptSpacesAroundItems(t *testing.T) {
	lists := 0
	app.VisitFlags(newRootCommand(&app.App{}), func(f *pflag.Flag) {
		if f.Value.Type() != "stringSlice" {
			return
		}
		lists++
		for _, text := range []string{"a,b", "a, b", " a , b ", "a,\tb,", "a,b\r\n", `"a","b"`} {
			flags := pflag.NewFlagSet("", pflag.ContinueOnError)
			got := flags.StringSlice(f.Name, nil, "")
			(&app.App{}).InstallNormalizer(flags.Lookup(f.Name))
			if err := flags.Set(f.Name, text); err != nil || !slices.Equal(*got, []string{"a", "b"}) {
				t.Errorf("--%s %q: got %q, error %v, want the items a and b and no error", f.Name, text, *got, err)
			}
		}
	})
	if lists == 0 {
		t.Error("found no flag of the type stringSlice in any command, want at least 1")
	}
}
