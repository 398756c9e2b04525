package setup

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/config"
)

var defaultPorts = []int{defaultClientPort, defaultPeerPort}

func TestHostListBecomesInitialClusterOrClearError(t *testing.T) {
	for args, want := range map[string]string{
		"10.0.0.1 10.0.0.2":      "n1=10.0.0.1:7754,n2=10.0.0.2:7754",
		"10.0.0.1,b=db.example,": "n1=10.0.0.1:7754,b=db.example:7754",
		"[fd00::1] fd00::2":      "n1=[fd00::1]:7754,n2=[fd00::2]:7754",
		"":                       "HOST is missing",
		"10.0.0.1:7654":          "without a port",
		"0.0.0.0":                "must be a machine's IP address",
		"a=h1 a=h2":              "twice",
		"h1 h1":                  "the same address",
		"=h1":                    "name",
	} {
		list, err := parseHosts(strings.Fields(args), defaultPorts)
		got := fmt.Sprint(err)
		if err == nil {
			got = list.initialCluster()
		}
		if !strings.Contains(got, want) {
			t.Errorf("the hosts %q give %q, want %q", args, got, want)
		}
	}
}

func TestNodeFindsItselfByAddressOrName(t *testing.T) {
	for _, c := range []struct{ hosts, name, want string }{
		{"192.0.2.1 127.0.0.1", "", "n2 listens on 127.0.0.1"},
		{"192.0.2.1 127.0.0.1", "n1", "n1 listens on all addresses"},
		{"192.0.2.1", "", "no listed host is an address of this machine"},
		{"127.0.0.1 127.0.0.2", "", "select one with --name"},
		{"127.0.0.1", "n2", "--name must be one of n1"},
	} {
		list, err := parseHosts(strings.Fields(c.hosts), defaultPorts)
		if err != nil {
			t.Fatal(err)
		}
		err = list.findSelf(t.Context(), c.name)
		got := fmt.Sprint(err)
		if err == nil {
			got = list.self.name + " listens on " + cmp.Or(list.listenHost, "all addresses")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("with the hosts %q and the name %q, got %q, want %q", c.hosts, c.name, got, c.want)
		}
	}
}

// FuzzHosts checks that conch serve accepts every list that the commands accept, so that they never write an unusable setting.
func FuzzHosts(f *testing.F) {
	f.Add("a=10.0.0.1 db.example,[::1]")
	f.Fuzz(func(t *testing.T, args string) {
		list, err := parseHosts([]string{args}, defaultPorts)
		if err != nil {
			return
		}
		if nodes, err := config.ParseCluster(list.initialCluster()); err != nil || len(nodes) != len(list.nodes) {
			t.Errorf("the hosts %q give the setting %q, which parses as %v with the error %v", args, list.initialCluster(), nodes, err)
		}
	})
}
