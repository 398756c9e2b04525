package server

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

func TestLogLinesGetPriorityPrefixInSystemdJournal(t *testing.T) {
	prefixes := map[zerolog.Level]string{
		zerolog.DebugLevel: "<7>", zerolog.InfoLevel: "", zerolog.WarnLevel: "<4>", zerolog.ErrorLevel: "<3>",
	}
	for _, format := range []string{"json", "text"} {
		for level, prefix := range prefixes {
			logLine := func(isJournal bool) string {
				var out strings.Builder
				log := zerolog.New(logWriter(&app.App{Err: &out, ErrJournal: isJournal}, format)).With().Str("node", "n1").Logger()
				log.WithLevel(level).Str("time", "2026-01-02T03:04:05Z").Msg("event")
				return out.String()
			}
			if got, want := logLine(true), prefix+logLine(false); got != want {
				t.Errorf("with the format %s at level %s, the journal line is %q, want %q", format, level, got, want)
			}
		}
	}
}
