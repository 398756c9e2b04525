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
	"github.com/conch-lock/conch/sdk/once"
)

// App runs a command line. App holds what all commands share: the streams, the environment, the global flags, the functions that
// connect to a cell, and the output format.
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
	// login exchanges a password for an access token.
	login        func(ctx context.Context, cfg sdk.Config, identity, password string) (token string, err error)
	startNode    func(host.Spec) (host.Node, error)
	exitBySignal func(syscall.Signal) // kills this process with a signal; nil in tests
	// openURL opens a URL in the user's browser.
	openURL func(ctx context.Context, address string) error
	// defaultConfigFile is the node's configuration file that the OS packages install. If it is empty, only CONCH_CONFIG names a
	// file.
	defaultConfigFile string
	// interfaceAddrs returns this machine's IP addresses. If it is nil, a local node is expected only at the default endpoint.
	interfaceAddrs func() []net.Addr
	// configDir returns the user's configuration directory, where logins are saved. If it is nil, logins are unavailable.
	configDir func() (string, error)

	cmd      *cobra.Command // the running command; nil until the command line has been parsed
	global   globalFlags
	quiet    bool       // --quiet: suppress progress messages and expected errors
	stderrMu sync.Mutex // serializes messages on standard error
	renewers ssoRenewers
}

// New returns an App on the streams and the environment of the process.
func New() *App {
	return &App{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Now: time.Now, Zone: time.Local,
		Getenv: os.LookupEnv, Environ: os.Environ, ErrTerminal: isTerminal(os.Stderr), OutTerminal: isTerminal(os.Stdout),
		interfaceAddrs: localInterfaceAddrs,
		dial:           sdk.Dial, login: sdk.Login, configDir: os.UserConfigDir, defaultConfigFile: packagedConfigFile, startNode: host.Start, exitBySignal: child.Die, openURL: openBrowser(os.LookupEnv),
	}
}

// localInterfaceAddrs returns the addresses of this machine's network interfaces.
func localInterfaceAddrs() []net.Addr {
	list, _ := net.InterfaceAddrs() // on an error, only the default endpoint is tried
	return list
}

// Run runs the command line args, without the program's name, and returns the
// exit status.
func (a *App) Run(args []string) int {
	root := a.newRootCommand()
	cmd, err := resolveOnceJobName(root, args)
	root.SetArgs(protectNegativeNumbers(root, args))
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	if err == nil {
		cmd, err = checkAmbiguousArgs(root, args)
	}
	if err == nil {
		cmd, err = root.ExecuteC()
	}
	var s *run.Status
	if err != nil && !errors.As(err, &s) && exitCodeOf(err) == exitFailed && a.cmd == nil {
		// Errors from cobra itself, such as an unknown command or flag, are usage errors.
		err = exitWith(exitUsage, &usageError{err.Error()})
	}
	if value, _ := a.Getenv("CONCH_OUTPUT"); a.cmd == nil && !root.PersistentFlags().Changed("output") && strings.EqualFold(config.TrimQuotes(value), "json") {
		a.global.output = "json" // the environment had not been read yet
	}
	if err != nil {
		ignoreSIGPIPE() // keep the exit code even if standard error is a closed pipe
	}
	a.printError(err, cmd.CommandPath())
	a.finishSSORenewals()
	if errors.As(err, &s) && s.Signal != 0 && a.exitBySignal != nil {
		a.exitBySignal(s.Signal)
	}
	return exitCodeOf(err)
}

// printError prints the error of a command to standard error. path is the command's name, such as "conch kv put".
func (a *App) printError(err error, path string) {
	var s *run.Status
	if err == nil || errors.As(err, &s) && s.Err == nil || a.quiet && !ignoresQuiet(err) {
		return
	}
	var wrong *usageError
	isUsage := errors.As(err, &wrong)
	p, note := a.printer(a.Err), ""
	switch {
	case errors.Is(err, sdk.ErrUnreachable) && errors.Is(err, sdk.ErrCellNotFound): // print one message instead of each node's error
		err = &sdk.Error{Code: sdk.CodeCellNotFound, Definite: true, Message: "cell " + quote(a.global.cell) + " not found: list the cells with conch cells ls"}
	case errors.As(err, new(run.OuterHolderError)):
		note = ": this command already runs under that holder"
	case (errors.Is(err, sdk.ErrUnreachable) || errors.Is(err, errWebUIUnreachable)) && slices.Equal(a.global.endpoints, []string{defaultEndpoint}):
		note = "; if the cluster runs elsewhere, set --endpoints or CONCH_ENDPOINTS"
	}
	if p.JSON {
		f := p.FailureOf(err)
		f.Message += note
		if isUsage {
			f.Code = "USAGE"
		}
		f.Definite = f.Definite || isUsage || errors.As(err, new(*child.StartError)) // the command had no effect
		_ = p.WriteJSON(f)
		return
	}
	a.notifyAlways("%s%s", p.DescribeError(err), note)
	if isUsage {
		fmt.Fprintf(a.Err, "See %s --help.\n", path)
	}
}

// notify writes a message to standard error, unless --quiet is set.
func (a *App) notify(format string, args ...any) {
	if !a.quiet {
		a.notifyAlways(format, args...)
	}
}

// notifyAlways writes a message to standard error even with --quiet. It is for information that the exit code does not convey.
func (a *App) notifyAlways(format string, args ...any) {
	a.stderrMu.Lock()
	defer a.stderrMu.Unlock()
	fmt.Fprintf(a.Err, "conch: %s\n", report.SingleLine(fmt.Sprintf(format, args...)))
}

// ignoresQuiet reports whether an error is printed even with --quiet. --quiet hides only the outcomes that scripts expect: a held
// or revoked lock, a skipped job, and the command's own failure. For any other error, cron's mail must give the reason.
func ignoresQuiet(err error) bool {
	var s *run.Status
	if !errors.As(err, &s) || s.Code == exitNoCluster || run.IsContactLost(err) || errors.As(err, new(*sdk.UnconfirmedError)) {
		return true
	}
	var wrong *usageError
	var start *child.StartError
	var skew *once.ClockSkewError
	return errors.As(err, &wrong) || errors.As(err, &start) || errors.As(err, &skew) || errors.As(err, new(run.OuterHolderError)) || errors.Is(err, sdk.ErrInvalid)
}

// printer returns a Printer that writes to out in the format selected by --output.
func (a *App) printer(out io.Writer) *report.Printer {
	p := report.New(out, a.global.output == "json")
	p.Now, p.Zone = a.Now, a.Zone
	return p
}

// stdoutPrinter returns the Printer for a command's results.
func (a *App) stdoutPrinter() *report.Printer { return a.printer(a.Out) }

// describeError formats an error for a message to the user.
func (a *App) describeError(err error) string { return a.printer(a.Err).DescribeError(err) }

// appKey is the context key under which a command finds its App.
type appKey struct{}

// runWithApp adapts f to cobra's RunE, and passes f the App. It also records that the command has started, so that f's error is
// not mistaken for a parse error.
func runWithApp(f func(ctx context.Context, a *App, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		a := cmd.Context().Value(appKey{}).(*App)
		a.cmd = cmd
		return f(cmd.Context(), a, args)
	}
}

// fetchAndPrint returns the RunE of a command that sends one request and prints the response.
func fetchAndPrint[T any](fetch func(*sdk.Client, context.Context) (T, error), print func(*report.Printer, T) error) func(*cobra.Command, []string) error {
	return runWithApp(func(ctx context.Context, a *App, _ []string) error {
		return a.withClient(ctx, func(ctx context.Context, c *sdk.Client) error {
			answer, err := fetch(c, ctx)
			if err != nil {
				return err
			}
			return print(a.stdoutPrinter(), answer)
		})
	})
}

// isTerminal reports whether f is a terminal.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && info.Mode()&os.ModeDevice != 0 && f.Name() != os.DevNull && isTerminalDevice(f)
}

// ignoreSIGPIPE makes writes to a closed standard output or error fail, instead of killing the process.
func ignoreSIGPIPE() { signal.Ignore(syscall.SIGPIPE) }

// timeoutWriter fails a write that blocks for too long, because the process that reads the output may have stopped.
type timeoutWriter struct{ to io.Writer }

// outputWriteTimeout is how long a timeoutWriter lets one write block.
const outputWriteTimeout = 2 * time.Second

// Write implements io.Writer.
func (w *timeoutWriter) Write(p []byte) (int, error) {
	written := make(chan error, 1)
	text := bytes.Clone(p)
	go func() { // the goroutine ends when the write returns or the process exits
		_, err := w.to.Write(text)
		written <- err
	}()
	select {
	case err := <-written:
		return len(p), err
	case <-time.After(outputWriteTimeout):
		return 0, os.ErrDeadlineExceeded
	}
}
