package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
)

// workloadKinds are the names of the workloads, in the order of the table.
var workloadKinds = []string{
	"network", "cycles", "background", "handover", "contention", "affinity", "observers", "kv",
	"api", "watches", "leases", "idle", "memory", "scale", "crowd", "failover", "reconnect", "crash",
}

// options holds the settings of a run or stage.
type options struct {
	systems    []string
	findSystem func(name string) system.System // returns nil for an unknown name
	workloads  []string
	report     bool // run the stages of reportStages
	rounds     int
	windows    int // the number of windows of each steady-load workload in each round
	// longRounds limits the rounds of the workloads that cannot alternate between two builds.
	longRounds int
	trials     int // the repetitions, in each round, of a workload that yields a single value
	timing     load.Timing
	limit      time.Duration

	warmUpWindow, maxWarmUp time.Duration // see load.RunIn
	skipsCachingWait        bool          // tests measure affinity at once; see system.LateCacher
	bulkPause               time.Duration // see load.Crowd

	cycleClients []int
	waiters      []int
	observers    int
	kvClients    []int
	sessions     int
	sessionTTL   time.Duration
	holders      int // the number of sessions that hold locks in the scale workload
	held         int // the number of held locks in the scale workload, and the maximum in the crowd workload

	reconnectClients int

	data, cache, out string
}

func parseOptions(args []string) (options, error) {
	o := options{
		cycleClients: []int{1, 64, 256}, waiters: []int{16, 64, 256},
		warmUpWindow: 2 * time.Second, bulkPause: 2 * time.Second,
		observers: 100, kvClients: []int{64}, sessionTTL: 10 * time.Second,
	}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.Usage = func() {
		fmt.Fprintln(f.Output(), "Compares Conch with its peers on this machine. README.md explains workloads, method and results.")
		f.PrintDefaults()
	}
	systems := f.String("systems", strings.Join(systemNames(""), ","),
		"systems, `NAMES` with commas between; the first is what others are compared with")
	other := f.String("other", "", "another `PROGRAM` of conch, such as the last release: it is the system other, and -systems conch,other compares the two builds in turn")
	work := f.String("work", strings.Join(workloadKinds, ","), "workloads, `NAMES` with commas between")
	nodes := f.Int("nodes", system.DefaultNodes, "nodes per cluster, 1 or 3; with 1, failover, reconnect, scale and crowd are skipped")
	quick := f.Bool("quick", false, "one round of 1s each with a tenth of the sessions, where no other flag says otherwise")
	f.BoolVar(&o.report, "report", false, "measure every figure of docs/performance.md, in over an hour")
	f.IntVar(&o.rounds, "rounds", 0, "number of rounds, each with fresh servers (default 3, or 10 with two builds)")
	f.IntVar(&o.windows, "windows", 0, "number of windows of each steady-load workload in each round (default 1, or 6 with two builds)")
	f.DurationVar(&o.maxWarmUp, "run-in", 40*time.Second, "maximum warm-up time of fresh servers")
	f.IntVar(&o.longRounds, "long-rounds", 0,
		"with two builds: how many rounds at most of the workloads that do not go to them in turn, such as idle (default 3)")
	f.Func("clients",
		"`NUMBERS` of clients for cycles, background, contention, kv and api, and of waiters for handover, with commas between",
		o.setClients)
	f.DurationVar(&o.timing.Length, "time", 0, "length of a window (default 5s, or 160ms with two builds)")
	f.DurationVar(&o.timing.Warmup, "warmup", 0, "how long it runs before that (default a fifth of -time)")
	f.IntVar(&o.sessions, "sessions", 0, "how many idle sessions, watches and leases (default 10000)")
	f.IntVar(&o.reconnectClients, "reconnect-clients", 0, "number of separate clients in reconnect (default 5000)")
	f.IntVar(&o.held, "held", 0,
		"how many locks are held in scale, by a tenth as many sessions, and in crowd; memory uses a fifth as many (default 1000000)")
	f.DurationVar(&o.limit, "limit", 2*time.Hour, "the whole run ends after that")
	f.StringVar(&o.data, "data", "",
		"`FOLDER` on a real disk for the data of the servers (default the system's temporary folder, or the cache if that is in memory)")
	f.StringVar(&o.cache, "cache", "", "`FOLDER` for the programs that are built (default conch-bench in the user's cache)")
	f.StringVar(&o.out, "out", "results", "`FOLDER` for results.md and results.json")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: there are only flags, see -help", f.Arg(0))
	}
	rounds, length, sessions, held, reconnecting := 3, 5*time.Second, 10000, 1_000_000, 5000
	o.trials = 3
	windows := 1
	o.systems = strings.Split(*systems, ",")
	if o.comparesBuilds() {
		rounds, windows, length = 10, 6, 160*time.Millisecond
	}
	if *quick {
		rounds, length, sessions, held, reconnecting = 1, min(length, time.Second), 1000, 50_000, 500
		o.trials, o.warmUpWindow, o.bulkPause = 1, time.Second, time.Second
	}
	o.rounds = valueOrDefault(o.rounds, rounds)
	o.longRounds = valueOrDefault(o.longRounds, 3)
	o.windows = valueOrDefault(o.windows, windows)
	o.timing.Length = valueOrDefault(o.timing.Length, length)
	o.timing.Warmup = valueOrDefault(o.timing.Warmup, o.timing.Length/5)
	o.sessions = valueOrDefault(o.sessions, sessions)
	o.held = valueOrDefault(o.held, held)
	o.reconnectClients = valueOrDefault(o.reconnectClients, reconnecting)
	o.holders = max(1, o.held/10)
	if o.rounds < 1 || o.windows < 1 || o.maxWarmUp <= 0 || o.longRounds < 0 || o.timing.Length <= 0 ||
		o.timing.Warmup < 0 || o.sessions < 1 || o.held < 1 || o.reconnectClients < 1 || o.limit <= 0 {
		return o, fmt.Errorf("-rounds, -windows, -run-in, -long-rounds, -time, -sessions, -reconnect-clients, -held and -limit must be more than 0, and -warmup not less")
	}
	if *other != "" {
		if _, err := os.Stat(*other); err != nil {
			return o, fmt.Errorf("-other: %w", err)
		}
	}
	o.findSystem = func(name string) system.System { return systemNamed(*other, *nodes, name) }
	var err error
	o.systems, err = parseNameList("-systems", *systems, systemNames(*other))
	if err != nil {
		return o, err
	}
	o.workloads, err = parseNameList("-work", *work, workloadKinds)
	if err != nil {
		return o, err
	}
	switch *nodes {
	case system.DefaultNodes:
	case 1: // these workloads need followers
		o.workloads = slices.DeleteFunc(o.workloads, func(kind string) bool {
			return kind == "failover" || kind == "reconnect" || kind == "scale" || kind == "crowd"
		})
		if len(o.workloads) == 0 {
			return o, fmt.Errorf("-work %s needs -nodes %d", *work, system.DefaultNodes)
		}
	default:
		return o, fmt.Errorf("-nodes must be 1 or %d, got %d", system.DefaultNodes, *nodes)
	}
	if err := o.checkOpenFiles(); err != nil {
		return o, err
	}
	return o, o.setDefaultDirs()
}

// checkOpenFiles returns an error if the workloads need more connections than this process may open.
func (o *options) checkOpenFiles() error {
	limit, err := openFileLimit()
	if err != nil {
		return err
	}
	available := limit - spareFiles
	if slices.Contains(o.workloads, "idle") && o.sessions > available {
		return fmt.Errorf("-sessions %d exceeds the limit of %d open files: raise ulimit -n, or use at most %d",
			o.sessions, limit, available)
	}
	// A client that moves to the new leader has two connections.
	if slices.Contains(o.workloads, "reconnect") && o.reconnectClients > available/2 {
		return fmt.Errorf("-reconnect-clients %d exceeds the limit of %d open files: raise ulimit -n, or use at most %d",
			o.reconnectClients, limit, available/2)
	}
	return nil
}

// maxClients limits -clients, because each client may have a connection.
const maxClients = 4096

// setClients parses the value of -clients.
func (o *options) setClients(text string) error {
	var numbers []int
	for word := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(word)
		if err != nil || n < 1 || n > maxClients {
			return fmt.Errorf("%q is not a number from 1 to %d", word, maxClients)
		}
		numbers = append(numbers, n)
	}
	o.cycleClients, o.waiters, o.kvClients = numbers, numbers, numbers
	return nil
}

// parseNameList parses a comma-separated list, and checks that each name is allowed.
func parseNameList(name, text string, allowed []string) ([]string, error) {
	names := strings.Split(text, ",")
	for _, n := range names {
		if !slices.Contains(allowed, n) {
			return nil, fmt.Errorf("%s: %q is none of %s", name, n, strings.Join(allowed, ", "))
		}
	}
	return names, nil
}

// setDefaultDirs chooses the directories that the flags did not set.
func (o *options) setDefaultDirs() (err error) {
	if o.cache == "" {
		user, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("-cache: %w", err)
		}
		o.cache = filepath.Join(user, "conch-bench")
	}
	o.cache, err = filepath.Abs(o.cache)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.cache, 0o755); err != nil {
		return err
	}
	given := o.data != ""
	if !given {
		o.data = os.TempDir()
	}
	o.data, err = filepath.Abs(o.data)
	if err != nil {
		return err
	}
	inMemory, err := isInMemoryFS(o.data)
	if err != nil {
		return fmt.Errorf("-data: %w", err)
	}
	switch {
	case inMemory && given:
		return fmt.Errorf("-data: %s is in memory: name a folder on a real disk, or what is on disk is not measured", o.data)
	case inMemory:
		o.data = o.cache
	}
	return nil
}

// isInMemoryFS reports whether a directory is on a memory-backed file system.
func isInMemoryFS(dir string) (bool, error) {
	const tmpfs, ramfs = 0x01021994, 0x858458f6
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return false, fmt.Errorf("%s: %w", dir, err)
	}
	return int64(s.Type) == tmpfs || int64(s.Type) == ramfs, nil
}

// spareFiles is the number of file descriptors that are reserved for uses other than the connections of idle sessions.
const spareFiles = 500

// openFileLimit returns the hard limit on open files. The Go runtime raises the soft limit to that value.
func openFileLimit() (int, error) {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0, fmt.Errorf("how many files may be open: %w", err)
	}
	return int(min(l.Max, 1<<30)), nil
}

// valueOrDefault returns v, or instead if v is the zero value.
func valueOrDefault[T comparable](v, instead T) T {
	var none T
	if v == none {
		return instead
	}
	return v
}
