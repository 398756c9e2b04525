package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// App runs a command line. It has what all commands share: the streams, the environment,
// the global flags, the way to a cell, and the form of results and errors.
type App struct {
	In       io.Reader
	Out, Err io.Writer
	Now      func() time.Time
	Zone     *time.Location
	// Getenv looks up an environment variable, and Environ lists all as NAME=VALUE.
	Getenv  func(string) (string, bool)
	Environ func() []string
	// ErrTerminal and OutTerminal report whether Err and Out are terminals.
	ErrTerminal, OutTerminal bool

	dial func(ctx context.Context, cfg sdk.Config) (*sdk.Client, error)
	// login asks for an access token for a password.
	login func(ctx context.Context, cfg sdk.Config, identity, password string) (token string, err error)
	start func(host.Spec) (host.Node, error)
	die   func(syscall.Signal) // ends the process by a signal; nil in tests
	// browse opens an address in a browser.
	browse func(ctx context.Context, address string) error
	// settings is the file that the packages start a node with; empty: it is not looked for.
	settings string
	// addresses returns those of this machine; nil: only the default address is looked at.
	addresses func() []net.Addr
	// configDir is where the settings of this user are; nil: nowhere.
	configDir func() (string, error)

	cmd      *cobra.Command // that runs; nil: only the command line has been read
	global   globals
	quiet    bool       // --quiet: nothing about conch itself on Err
	speaking sync.Mutex // held while a message is written
}

// New returns an App on the streams and the environment of the process.
func New() *App {
	return &App{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Now: time.Now, Zone: time.Local,
		Getenv: os.LookupEnv, Environ: os.Environ, ErrTerminal: isTerminal(os.Stderr), OutTerminal: isTerminal(os.Stdout),
		addresses: ownAddresses,
		dial:      sdk.Dial, login: sdk.Login, configDir: os.UserConfigDir, settings: packagedSettings, start: host.Start, die: child.Die, browse: openBrowser(os.LookupEnv),
	}
}

// ownAddresses are those of the network interfaces of this machine.
func ownAddresses() []net.Addr {
	list, _ := net.InterfaceAddrs() // without them only the default address is looked at
	return list
}

// Run runs the command line args, without the program's name, and returns the
// exit status.
func (a *App) Run(args []string) int {
	root := a.root()
	cmd, err := preferJob(root, args)
	root.SetArgs(numbersLast(root, args))
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	if err == nil {
		cmd, err = misread(root, args)
	}
	if err == nil {
		cmd, err = root.ExecuteC()
	}
	var s *run.Status
	if err != nil && !errors.As(err, &s) && codeOf(err) == exitFailed && a.cmd == nil {
		// cobra's own complaints: an unknown command or flag.
		err = exitWith(exitUsage, &usageError{err.Error()})
	}
	if value, _ := a.Getenv("CONCH_OUTPUT"); a.cmd == nil && !root.PersistentFlags().Changed("output") && strings.EqualFold(config.Bare(value), "json") {
		a.global.output = "json" // the environment had not been read yet
	}
	if err != nil {
		survivePipes() // the exit status counts, whether or not the message has a reader
	}
	a.complain(err, cmd.CommandPath())
	if errors.As(err, &s) && s.Signal != 0 && a.die != nil {
		a.die(s.Signal)
	}
	return codeOf(err)
}

// complain says on standard error what went wrong with the command at path.
func (a *App) complain(err error, path string) {
	var s *run.Status
	if err == nil || errors.As(err, &s) && s.Err == nil || a.quiet && !saidAnyway(err) {
		return
	}
	var wrong *usageError
	isUsage := errors.As(err, &wrong)
	p, note := a.printer(a.Err), ""
	switch {
	case errors.Is(err, sdk.ErrUnreachable) && errors.Is(err, sdk.ErrCellNotFound): // and not what each node has said
		err = &sdk.Error{Code: sdk.CodeCellNotFound, Definite: true, Message: "cell " + quote(a.global.cell) + " not found: list the cells with conch cells ls"}
	case errors.As(err, new(run.OuterHolder)):
		note = ": this command already runs under that holder"
	case (errors.Is(err, sdk.ErrUnreachable) || errors.Is(err, errNoPage)) && slices.Equal(a.global.endpoints, []string{defaultEndpoint}):
		note = "; if the cluster runs elsewhere, set --endpoints or CONCH_ENDPOINTS"
	}
	if p.JSON {
		f := p.FailureOf(err)
		f.Message += note
		if isUsage {
			f.Code = "USAGE"
		}
		f.Definite = f.Definite || isUsage || errors.As(err, new(*child.StartError)) // nothing has happened
		_ = p.Object(f)
		return
	}
	a.insist("%s%s", p.Explain(err), note)
	if isUsage {
		fmt.Fprintf(a.Err, "See %s --help.\n", path)
	}
}

// say writes a message to standard error, unless --quiet asks for none.
func (a *App) say(format string, args ...any) {
	if !a.quiet {
		a.insist(format, args...)
	}
}

// insist writes a message to standard error also with --quiet: one that the exit status
// does not imply.
func (a *App) insist(format string, args ...any) {
	a.speaking.Lock()
	defer a.speaking.Unlock()
	fmt.Fprintf(a.Err, "conch: %s\n", report.Line(fmt.Sprintf(format, args...)))
}

// saidAnyway reports whether an error is printed also with --quiet: a mistake in the
// command line, a command that cannot be started, or one that waits for a lock of its own
// parent. Such an error comes back at each run.
func saidAnyway(err error) bool {
	var wrong *usageError
	var start *child.StartError
	return errors.As(err, &wrong) || errors.As(err, &start) || errors.As(err, new(run.OuterHolder)) || errors.Is(err, sdk.ErrInvalid)
}

// printer writes to out in the format that was asked for.
func (a *App) printer(out io.Writer) *report.Printer {
	p := report.New(out, a.global.output == "json")
	p.Now, p.Zone = a.Now, a.Zone
	return p
}

// results writes to standard output.
func (a *App) results() *report.Printer { return a.printer(a.Out) }

// explain words an error for a message.
func (a *App) explain(err error) string { return a.printer(a.Err).Explain(err) }

// appKey is where the context of a command has its App.
type appKey struct{}

// action makes the RunE of a command. f gets the App that runs the command. Its error is
// not taken for a complaint of cobra's.
func action(f func(ctx context.Context, a *App, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		a := cmd.Context().Value(appKey{}).(*App)
		a.cmd = cmd
		return f(cmd.Context(), a, args)
	}
}

// prints makes the RunE of a command that asks the cell one thing and prints the answer.
func prints[T any](ask func(*sdk.Client, context.Context) (T, error), print func(*report.Printer, T) error) func(*cobra.Command, []string) error {
	return action(func(ctx context.Context, a *App, _ []string) error {
		return a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
			answer, err := ask(c, ctx)
			if err != nil {
				return err
			}
			return print(a.results(), answer)
		})
	})
}

// isTerminal reports whether f is a terminal.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && info.Mode()&os.ModeDevice != 0 && f.Name() != os.DevNull && terminalDevice(f)
}

// survivePipes has a write to a closed standard output or error fail. It would end the
// process otherwise.
func survivePipes() { signal.Ignore(syscall.SIGPIPE) }

// lastWords limits the time of a write, since the reader may have stopped.
type lastWords struct{ to io.Writer }

// lastWordsPatience is how long a write may stand still.
const lastWordsPatience = 2 * time.Second

// Write implements io.Writer.
func (w *lastWords) Write(p []byte) (int, error) {
	written := make(chan error, 1)
	text := bytes.Clone(p)
	go func() { // ends with the write, or with the process
		_, err := w.to.Write(text)
		written <- err
	}()
	select {
	case err := <-written:
		return len(p), err
	case <-time.After(lastWordsPatience):
		return 0, os.ErrDeadlineExceeded
	}
}
