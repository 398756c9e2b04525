package sim

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// Config describes a run. A zero field gets its default, or a value derived from the seed.
type Config struct {
	Seed     uint64
	Nodes    int           // the initial cell size; default 3, or 5 for every fourth seed
	Clients  int           // default 6
	Pace     int           // the factor by which clients pause longer than in the busiest runs
	Length   time.Duration // the duration of the phase with faults; default 60 s
	Work     Work          // the clients' workloads
	Versions VersionMix    // the versions that the nodes run
	Links    Links         // how far apart the nodes are
	Only     []int         // the numbers of the planned faults that happen; nil: all, empty: none
	Log      io.Writer     // receives a line for each event; may be nil
}

// Length is the default duration of the phase with faults.
const Length = time.Minute

func (c Config) withDefaults() Config {
	if c.Nodes == 0 {
		c.Nodes = 3
		if c.Seed%4 == 0 {
			c.Nodes = 5
		}
	}
	if c.Clients == 0 {
		c.Clients = 6
	}
	if c.Length == 0 {
		c.Length = Length
	}
	return c
}

// String formats the config for [Parse]: the seed, and all fields except Log that differ from their defaults.
func (c Config) String() string {
	b := strconv.FormatUint(c.Seed, 10)
	if c.Nodes != 0 {
		b += fmt.Sprint(" nodes=", c.Nodes)
	}
	if c.Clients != 0 {
		b += fmt.Sprint(" clients=", c.Clients)
	}
	if c.Pace != 0 {
		b += fmt.Sprint(" pace=", c.Pace)
	}
	if c.Length != 0 {
		b += fmt.Sprint(" length=", c.Length)
	}
	if c.Work != 0 {
		b += fmt.Sprint(" work=", c.Work)
	}
	if c.Versions != 0 {
		b += fmt.Sprint(" programs=", c.Versions)
	}
	if c.Links != 0 {
		b += fmt.Sprint(" links=", c.Links)
	}
	if c.Only != nil {
		list := make([]string, len(c.Only))
		for i, n := range c.Only {
			list[i] = strconv.Itoa(n)
		}
		b += " faults=" + strings.Join(list, ",")
	}
	return b
}

// The largest values of a config. The smallest is 1, since 0 means the default.
const (
	mostNodes   = 9
	mostClients = 1000
	mostPace    = 100
)

// parseInRange parses a number between 1 and most.
func parseInRange(value string, most int) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 || n > most {
		return 0, fmt.Errorf("allowed are 1 to %d", most)
	}
	return n, nil
}

// checkFaultsPlanned returns an error if the config names a fault that the run does not have.
func (c Config) checkFaultsPlanned() error {
	if len(c.Only) == 0 {
		return nil
	}
	_, plan := c.faultPlan()
	for _, i := range c.Only {
		switch {
		case len(plan) == 0:
			return fmt.Errorf("fault %d: this run has no faults", i)
		case i < 0 || i >= len(plan):
			return fmt.Errorf("fault %d: this run has faults 0 to %d", i, len(plan)-1)
		}
	}
	return nil
}

// Parse reads what String wrote: "42", "42 nodes=3 length=12s faults=3,7,9".
func Parse(s string) (Config, error) {
	var c Config
	fields := strings.Fields(s)
	if len(fields) == 0 {
		return c, fmt.Errorf("a seed is missing")
	}
	seed, err := strconv.ParseUint(fields[0], 10, 64)
	if err != nil {
		return c, fmt.Errorf("seed %q: a number is wanted", fields[0])
	}
	c.Seed = seed
	for _, f := range fields[1:] {
		name, value, _ := strings.Cut(f, "=")
		switch name {
		case "nodes":
			c.Nodes, err = parseInRange(value, mostNodes)
		case "clients":
			c.Clients, err = parseInRange(value, mostClients)
		case "pace":
			c.Pace, err = parseInRange(value, mostPace)
		case "length":
			c.Length, err = time.ParseDuration(value)
			if err == nil && c.Length <= 0 {
				err = fmt.Errorf("a length is above 0")
			}
		case "work":
			c.Work, err = parseWork(value)
		case "programs":
			c.Versions, err = parseVersionMix(value)
		case "links":
			c.Links, err = parseLinks(value)
		case "faults":
			c.Only = []int{}
			for _, n := range strings.FieldsFunc(value, func(r rune) bool { return r == ',' }) {
				i, wrong := strconv.ParseUint(n, 10, 31)
				if wrong != nil {
					err = fmt.Errorf("fault %q: a number is wanted", n)
				}
				c.Only = append(c.Only, int(i))
			}
		default:
			err = fmt.Errorf("known are nodes, clients, pace, length, work, programs, links and faults")
		}
		if err != nil {
			return c, fmt.Errorf("%q: %w", f, err)
		}
	}
	return c, nil
}

// Work is a set of client workloads.
type Work uint16

// The workloads.
const (
	Exclusive    Work = 1 << iota // claim one lock
	Shared                        // claim shared locks beside exclusive ones
	Permits                       // claim permits of a semaphore
	MultiLock                     // claim several locks at once
	Campaigns                     // campaign in elections
	Keys                          // read, write and compare keys
	Crowd                         // more than a thousand claims wait for one lock
	Degradation                   // measure the latency of uncontended locks; see degradedRun
	Corruption                    // corrupt the files of one node after another
	Auth                          // enable access control, and change permissions and quotas
	Caching                       // cache locks between tenures, and claim any one of several locks
	Watching                      // watch and read ranges, slowly at times
	Incarnations                  // use replica IDs with incarnations, and let removed nodes return

	works
)

var workNames = [...]string{
	"exclusive", "shared", "permits", "many", "elections", "keys", "crowd", "ailing", "damaged", "rights", "keeping", "watching", "staying",
}

// String returns the comma-separated names of the workloads.
func (k Work) String() string {
	var l []string
	for i, name := range workNames {
		if k&(1<<i) != 0 {
			l = append(l, name)
		}
	}
	return strings.Join(l, ",")
}

func parseWork(s string) (Work, error) {
	var k Work
	for name := range strings.SplitSeq(s, ",") {
		found := false
		for i, known := range workNames {
			if name == known {
				k |= 1 << i
				found = true
			}
		}
		if !found {
			return 0, fmt.Errorf("work %q: known are %v", name, works-1)
		}
	}
	return k, nil
}
