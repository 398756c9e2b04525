package sdk

import (
	"context"
	"log/slog"
	"reflect"
	"time"

	"github.com/rs/zerolog"
)

// loggerOf returns Config.Slog if it is set, and otherwise an adapter for Config.Logger.
func loggerOf(cfg Config) *slog.Logger {
	if cfg.Slog != nil {
		return cfg.Slog
	}
	return slog.New(noTimestampHandler{zerolog.NewSlogHandler(cfg.Logger)})
}

// Logger returns the logger of the client's Config, or slog.Default if the Config has none. Packages that build on the client use it
// for problems that would otherwise go unnoticed.
func (c *Client) Logger() *slog.Logger { return c.loggerOrDefault() }

// loggerOrDefault returns the logger for problems that the program cannot learn of in any other way.
func (c *core) loggerOrDefault() *slog.Logger {
	if c.cfg.Slog == nil && reflect.ValueOf(c.cfg.Logger).IsZero() { // A zerolog.Logger is not comparable.
		return slog.Default()
	}
	return c.log
}

// noTimestampHandler removes slog's timestamp from each record, because the zerolog logger adds its own if it is configured to.
type noTimestampHandler struct{ slog.Handler }

// Handle implements slog.Handler.
func (h noTimestampHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Time = time.Time{}
	return h.Handler.Handle(ctx, r)
}
