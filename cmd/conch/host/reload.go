package host

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/cmd/conch/certificates"
)

// renewEvery is how often a node compares the files of its certificates with those it uses.
const renewEvery = 2 * time.Second

// reloader reads again what may change while nodes run: certificates, by itself and at
// SIGHUP, and the settings that the configuration file may change, at SIGHUP.
type reloader struct {
	*Host
	certificates map[string]*certificates.Set // by port
	nodes        []Node

	problems map[string]string // found last, and logged when found again
}

// reload reads again what may change, until ctx ends.
func (h *Host) reload(ctx context.Context, secure TLS, nodes []Node) {
	r := reloader{Host: h, certificates: secure.byPort(), nodes: nodes, problems: map[string]string{}}
	ticker := time.NewTicker(renewEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			r.renew(false)
		case <-r.hangup:
			r.readAll()
		}
	}
}

func (r *reloader) log() *zerolog.Logger { return r.nodes[0].Log() }

// renew reads the certificates. A problem is logged when it lasts, as a tool may replace
// one file after the other, and then once; with now it is logged at once.
func (r *reloader) renew(now bool) {
	for port, set := range r.certificates {
		changed, err := set.Renew()
		if changed {
			r.log().Info().Str("port", port).Msg("certificates reloaded")
		}
		if err == nil {
			delete(r.problems, port)
			continue
		}
		const logged = "logged: "
		switch text := err.Error(); {
		case now || r.problems[port] == text:
			r.log().Error().Str("port", port).Err(err).Msg("cannot load the new certificates, keeping the previous ones")
			r.problems[port] = logged + text
		case r.problems[port] != logged+text:
			r.problems[port] = text
		}
	}
}

// readAll does what SIGHUP asks for.
func (r *reloader) readAll() {
	if isReady(r.nodes[0]) { // the manager must not take the end of this for that of the start
		r.manager.tell("RELOADING=1", fmt.Sprintf("MONOTONIC_USEC=%d", monotonic().Microseconds()))
		defer r.manager.tell("READY=1")
	}
	r.log().Info().Msg("reloading certificates and log level")
	r.renew(true)
	if r.Reread == nil {
		return
	}
	level, others, err := r.Reread()
	if err != nil {
		r.log().Error().Err(err).Msg("invalid configuration file, keeping the previous settings")
		return
	}
	for _, n := range r.nodes {
		n.SetLogLevel(level)
	}
	if len(others) > 0 {
		r.log().Warn().Str("settings", strings.Join(others, ", ")).Msg("changed settings take effect after a restart")
	}
}
