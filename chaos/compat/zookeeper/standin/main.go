// Standin replaces zkServer.sh in the tests of Go's zk. It reads ZooKeeper's configuration file, and executes the binary in
// CONCH_BINARY. A standalone server takes its peer port from the list in RESERVED_PORTS.
//
//	zkServer.sh start-foreground CONFIG
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

func main() {
	fmt.Fprintln(os.Stderr, "standin:", execConch(os.Args[len(os.Args)-1]))
	os.Exit(1)
}

func execConch(config string) error {
	text, err := os.ReadFile(config)
	if err != nil {
		return err
	}
	settings, members := map[string]string{}, []string{}
	for line := range strings.FieldsSeq(string(text)) {
		name, value, _ := strings.Cut(line, "=")
		if id, ok := strings.CutPrefix(name, "server."); ok {
			value = value[:strings.LastIndex(value, ":")] // Remove the election port.
			members = append(members, "n"+id+"="+value)
		}
		settings[name] = value
	}
	myid, err := os.ReadFile(filepath.Join(settings["dataDir"], "myid"))
	if err != nil {
		return err
	}
	id, conch := strings.TrimSpace(string(myid)), os.Getenv("CONCH_BINARY")
	args := []string{
		conch, "serve", "--zookeeper-cell", "default", "--name", "n" + id, "--data-dir", filepath.Join(settings["dataDir"], "conch"),
		"--listen-client", "127.0.0.1:" + settings["clientPort"],
	}
	if len(members) > 0 {
		args = append(args, "--listen-peer", settings["server."+id], "--initial-cluster", strings.Join(members, ","))
	} else {
		_, others, _ := strings.Cut(os.Getenv("RESERVED_PORTS"), " ") // The first port is the client port.
		peerPort, _, _ := strings.Cut(others, " ")
		args = append(args, "--listen-peer", "127.0.0.1:"+peerPort)
	}
	return syscall.Exec(conch, args, os.Environ())
}
