package cluster

import (
	"net"
	"strconv"
	"testing"
)

// TestFreePortsNeverReturnsSamePortTwice checks that FreePorts never returns a port twice. Without reservations, 600 random ports out
// of 14,000 would contain about a dozen duplicates.
func TestFreePortsNeverReturnsSamePortTwice(t *testing.T) {
	seen := map[int]bool{}
	for range 60 {
		ports, err := FreePorts(10)
		if err != nil {
			t.Fatal(err)
		}
		defer releasePorts(ports)
		for _, port := range ports {
			if seen[port] {
				t.Fatalf("FreePorts returned port %d twice, want distinct ports", port)
			}
			seen[port] = true
			l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
			if err != nil {
				t.Fatal(err)
			}
			l.Close()
		}
	}
}

func TestClosedClusterReleasesItsPorts(t *testing.T) {
	c, err := New(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	ports := c.ports
	if reservePort(ports[0]) == nil {
		t.Fatal("the port of a node that has not started could be reserved again, want the cluster to hold it")
	}
	c.Close()
	for _, port := range ports {
		if _, ok := reservedPorts.Load(port); ok {
			t.Errorf("port %d is still reserved after Close, want it released", port)
		}
	}
}
