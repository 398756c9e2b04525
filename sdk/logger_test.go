package sdk

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// TestZerologAndSlogGetTheSameFields checks that both kinds of logger receive the same fields.
func TestZerologAndSlogGetTheSameFields(t *testing.T) {
	write := func(cfg Config) {
		log := loggerOf(cfg)
		log.Debug("hidden")
		log.Warn("session lost", "session", uint64(7), "error", errors.New("it expired"))
		log.Info("campaigning again", "pause", 1500*time.Millisecond)
	}
	var old, standard bytes.Buffer
	write(Config{Logger: zerolog.New(&old).Level(zerolog.InfoLevel)})
	if want := `{"level":"warn","session":7,"error":"it expired","message":"session lost"}
{"level":"info","pause":1500,"message":"campaigning again"}
`; old.String() != want {
		t.Errorf("zerolog wrote\n%swant\n%s", old.String(), want)
	}
	plain := slog.NewTextHandler(&standard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
	write(Config{Slog: slog.New(plain), Logger: zerolog.New(&old)})
	if want := `level=WARN msg="session lost" session=7 error="it expired"
level=INFO msg="campaigning again" pause=1.5s
`; standard.String() != want {
		t.Errorf("slog wrote\n%swant\n%s", standard.String(), want)
	}
	if strings.Count(old.String(), "\n") != 2 {
		t.Errorf("with Slog set, zerolog's output grew to %q, want only its 2 earlier lines", old.String())
	}
	write(Config{}) // Without a logger, nothing is logged.
}

// TestConnectionsAreLoggedToSlog checks that a client logs its connections to a slog logger.
func TestConnectionsAreLoggedToSlog(t *testing.T) {
	var out bytes.Buffer
	withFakeCell(t, func(cfg *Config) {
		cfg.Slog = slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}, func(t *testing.T, _ *fakeCell, c *Client) {
		if err := c.Close(); err != nil { // Nothing writes to the log after Close.
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), "msg=connected endpoint=") {
			t.Errorf("the log is %q, want a line with \"msg=connected endpoint=\"", out.String())
		}
	})
}
