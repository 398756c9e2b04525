package app

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
)

// ErrWebUIUnreachable reports that no node responded to conch ui.
var ErrWebUIUnreachable = errors.New("cannot reach the web UI on any node")

// openBrowser returns a function that opens a URL in the user's default browser.
func openBrowser(getenv func(string) (string, bool)) func(context.Context, string) error {
	return func(ctx context.Context, address string) error {
		with := []string{"xdg-open"}
		switch runtime.GOOS {
		case "darwin":
			with = []string{"open"}
		case "windows":
			with = []string{"rundll32", "url.dll,FileProtocolHandler"}
		default:
			_, x := getenv("DISPLAY")
			_, wayland := getenv("WAYLAND_DISPLAY")
			if !x && !wayland {
				return errors.New("no graphical display")
			}
		}
		cmd := exec.CommandContext(ctx, with[0], append(with[1:], address)...)
		cmd.Env = withoutSecrets(os.Environ())
		return cmd.Run()
	}
}
