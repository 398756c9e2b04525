// Package zookeeper adapts ZooKeeper to the benchmark. It runs servers from the Debian package, and uses the client
// github.com/go-zookeeper/zk.
package zookeeper

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/relay"
	"github.com/conch-lock/conch/bench/system"
)

const (
	jarPath        = "/usr/share/java/zookeeper.jar" // The jar's manifest lists its dependencies.
	installCommand = "apt-get install zookeeper"
)

// The indexes of the recipes that Recipes returns.
const (
	recipeSequential = iota
	recipeEphemeral
)

// System runs ZooKeeper in the benchmark. The zero value is ready for Prepare.
type System struct {
	Nodes int // the cluster size; 0 means system.DefaultNodes

	java    string
	version string
}

// Name returns "zookeeper".
func (s *System) Name() string { return "zookeeper" }

// Prepare finds the installed ZooKeeper package and Java.
func (s *System) Prepare(ctx context.Context, _ string) error {
	if _, err := os.Stat(jarPath); err != nil {
		return &system.MissingError{What: "ZooKeeper (" + jarPath + ")", How: installCommand}
	}
	path, err := exec.LookPath("java")
	if err != nil {
		return &system.MissingError{What: "java, for ZooKeeper", How: installCommand}
	}
	s.java, s.version = path, "ZooKeeper"
	if out, err := exec.CommandContext(ctx, "dpkg-query", "-W", "-f", "${Version}", "zookeeper").Output(); err == nil {
		s.version += " " + strings.TrimSpace(string(out))
	}
	if out, err := exec.CommandContext(ctx, path, "-version").CombinedOutput(); err == nil {
		first, _, _ := strings.Cut(string(out), "\n")
		s.version += ", " + first
	}
	return nil
}

// Settings returns the version and the settings that differ from the defaults.
func (s *System) Settings() []string {
	return []string{
		s.version,
		fmt.Sprintf("%d-node cluster, the values of the package's zoo.cfg; maxClientCnxns=0, as all clients come from one address; admin server off; logs at WARN; the heap that Java chooses",
			s.nodeCount()),
	}
}

// Recipes returns the library's lock recipe and the cheapest correct recipe. A ZooKeeper session is tied to a connection,
// so every client has its own connection.
func (s *System) Recipes() []system.Recipe {
	return []system.Recipe{
		recipeSequential: {
			Name:  "ZooKeeper",
			How:   "zk.Lock: a sequential ephemeral node, watching the one before; reads are a sync and a get",
			Queue: true,
			API:   true,
			Like:  system.ConnectionEach,
		},
		recipeEphemeral: {
			Name: "ZooKeeper, cheapest",
			How:  "creating and deleting one ephemeral node; no queue",
			Like: system.ConnectionEach,
		},
	}
}

// ShortestTTL returns two ticks of 2 s, because ZooKeeper raises a shorter TTL to that value.
func (s *System) ShortestTTL() time.Duration { return 4 * time.Second }

func (s *System) nodeCount() int { return cmp.Or(s.Nodes, system.DefaultNodes) }

// Start starts the nodes of a cluster.
func (s *System) Start(ctx context.Context, dir string) (system.Cluster, error) {
	return s.StartOn(ctx, dir, nil)
}

// StartOn implements [system.Networked].
func (s *System) StartOn(ctx context.Context, dir string, network *relay.Network) (system.Cluster, error) {
	nodes := s.nodeCount()
	addresses, err := process.Addresses(3 * nodes)
	if err != nil {
		return nil, err
	}
	endpoints, peers, err := network.Advertise(addresses[:nodes], addresses[nodes:2*nodes])
	if err != nil {
		return nil, err
	}
	c := &servers{endpoints: endpoints}
	for i := range nodes {
		// A server listens on its own address in the list, and reaches the other servers through the network. Elections are not delayed.
		var members strings.Builder
		for j, peer := range peers {
			if j == i {
				peer = addresses[nodes+i]
			}
			_, election, _ := strings.Cut(addresses[2*nodes+j], ":")
			fmt.Fprintf(&members, "server.%d=%s:%s\n", j+1, peer, election)
		}
		p, err := s.startNode(dir, i+1, addresses[i], members.String())
		if err != nil {
			c.Close()
			return nil, err
		}
		c.processes = append(c.processes, p)
	}
	if err := c.waitUntilServing(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// startNode writes the configuration of one server, and starts the server.
func (s *System) startNode(dir string, id int, address, members string) (*process.Process, error) {
	name := fmt.Sprintf("n%d", id)
	data := filepath.Join(dir, name)
	config := filepath.Join(dir, name+".cfg")
	host, port, _ := strings.Cut(address, ":")
	text := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=%s\nclientPort=%s\nclientPortAddress=%s\nmaxClientCnxns=0\nadmin.enableServer=false\n%s",
		data, port, host, members)
	if err := os.Mkdir(data, 0o755); err != nil {
		return nil, err
	}
	for file, text := range map[string]string{
		filepath.Join(data, "myid"):            fmt.Sprintln(id),
		config:                                 text,
		filepath.Join(dir, "log4j.properties"): "log4j.rootLogger=WARN, CONSOLE\nlog4j.appender.CONSOLE=org.apache.log4j.ConsoleAppender\nlog4j.appender.CONSOLE.layout=org.apache.log4j.SimpleLayout\n",
	} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	return process.Start(process.Spec{
		Name: "zookeeper " + name, Path: s.java, Log: filepath.Join(dir, name+".log"), Dir: dir,
		Args: []string{"-cp", dir + ":" + jarPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", config},
	})
}
