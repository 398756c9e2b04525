package cli

import (
	"context"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/tzdata"
)

// Release is the version of this program. `make release` sets another one with -ldflags -X.
var Release = "1.9.0"

// commit returns the VCS revision of this build, or "" if it is unknown.
func commit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	return ""
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Example: "  conch version",
		Annotations: app.Traits{Scope: app.ScopeNone}.Annotations(),
		Args:        app.ExactArgs(),
		RunE:        app.RunWithApp(func(_ context.Context, a *app.App, _ []string) error { return showVersion(a) }),
	}
}

func showVersion(a *app.App) error {
	text := "conch " + a.Version + " " + runtime.GOOS + "/" + runtime.GOARCH + " " + runtime.Version()
	if c := commit(); c != "" {
		text += " " + c[:min(len(c), 12)]
	}
	text += " tzdata " + tzdata.Version
	return a.StdoutPrinter().Done(text, map[string]any{
		"version": a.Version, "commit": commit(), "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH,
		"tzdata": tzdata.Version,
	})
}

func completionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "completion SHELL", Short: "Generate shell completion for bash, zsh, fish or powershell",
		Annotations: app.Traits{Scope: app.ScopeNone}.Annotations(),
		Example: `  source <(conch completion bash)
  conch completion zsh > "${fpath[1]}/_conch"
  conch completion fish > ~/.config/fish/completions/conch.fish`,
		Args:      app.ExactArgs("SHELL"),
		ValidArgs: []string{"bash", "zsh", "fish", "powershell"},
		RunE: app.RunWithApp(func(_ context.Context, a *app.App, args []string) error {
			switch root := a.Cmd.Root(); args[0] {
			case "bash":
				return root.GenBashCompletionV2(a.Out, true)
			case "zsh":
				return root.GenZshCompletion(a.Out)
			case "fish":
				return root.GenFishCompletion(a.Out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(a.Out)
			}
			return app.UsageErrorf("SHELL must be bash, zsh, fish or powershell, got %s", app.Quote(args[0]))
		}),
	}
}
