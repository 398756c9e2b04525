package jobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/crontab"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/secretfile"
)

// connectionKey returns a text that is equal for jobs whose calls connect in the same way. call has parsed the job's flags and environment.
func connectionKey(call *app.App, job *crontab.Job) string {
	if job.Crontab != "" {
		return ""
	}
	cmd := call.Cmd
	var settings []string
	if u := call.Global.URL(); u != nil {
		settings = append(settings, secretfile.RedactTokens(u.Text())) // A token's ID remains.
	}
	for _, name := range append([]string{"timeout"}, connectionFlags...) {
		if app.IsFlagSet(cmd, name) {
			settings = append(settings, name+"="+cmd.Flags().Lookup(name).Value.String())
		}
	}
	for _, name := range []string{"CONCH_CONFIG", "CONCH_LISTEN_CLIENT", "CONCH_ADVERTISE_CLIENT", "HOME", "XDG_CONFIG_HOME"} {
		if value, ok := job.Variable(name); ok { // These variables locate the local node and the saved login.
			settings = append(settings, name+"="+value)
		}
	}
	return fmt.Sprintf("%q", settings)
}

// cronConnector connects the scheduler to the cluster in the way that a job's own call would.
type cronConnector struct {
	app *app.App

	mu       sync.Mutex // also guards the command tree, whose lookups are not safe for concurrent use
	reported []string   // the clusters that have been logged
}

// open returns the store of the jobs that have the same connection settings as job.
func (c *cronConnector) open(job *crontab.Job) crontab.Store {
	return crontab.NewClient(func() (crontab.Connection, error) { return c.connect(job) })
}

// connect returns a new client. It evaluates the settings again each time, because a local node or a saved login may appear later.
func (c *cronConnector) connect(job *crontab.Job) (crontab.Connection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := app.WithEnvironment(c.app, jobEnvironment(c.app, job))
	installOnceCommand(call)
	call.Cmd.Annotations = app.Traits{RunsProgram: true}.Annotations() // The scheduler handles signals, as a call with a command does.
	err := call.Cmd.ParseFlags(append(callFlags(c.app, job), "--", job.Shell()))
	if err := cmp.Or(err, call.ApplyEnvironment(call.Cmd)); err != nil {
		return crontab.Connection{}, err
	}
	// The running command belongs to the whole command tree, which is needed to read the node's configuration file.
	if !app.IsFlagSet(call.Cmd, "cell") {
		if err := call.SelectCell(c.app.Cmd, nil); err != nil {
			return crontab.Connection{}, err
		}
	}
	isLocal := !app.IsFlagSet(call.Cmd, "endpoints")
	if isLocal {
		call.DefaultToLocalNode(c.app.Cmd)
	}
	if text := describeCluster(call.Global, isLocal); !slices.Contains(c.reported, text) {
		c.reported = append(c.reported[max(0, len(c.reported)-crontab.MaxJobs):], text)
		app.InformAlways(c.app, "%s", text)
	}
	client, err := call.ConnectOnFirstUse(context.Background())
	if err != nil {
		return crontab.Connection{}, err
	}
	release := func() {
		client.Close()
		call.FinishSSORenewals()
	}
	return crontab.Connection{Client: client, Timeout: call.Global.Timeout, Close: release}, nil
}

// describeCluster says where jobs are coordinated. Replicas that fall back to their own nodes may belong to different clusters.
func describeCluster(g app.GlobalFlags, isLocal bool) string {
	cluster := "the cluster at " + strings.Join(g.Endpoints, ",")
	if isLocal {
		cluster = "the cluster of this machine's node at " + strings.Join(g.Endpoints, ",")
	}
	if g.Cell != app.DefaultCell {
		cluster = "cell " + report.Escape(g.Cell) + " of " + cluster
	}
	if isLocal {
		cluster += "; a replica that uses another cluster runs every job too: to share one, set CONCH_ENDPOINTS or CONCH_URL"
	}
	return "using " + cluster
}
