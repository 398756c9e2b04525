package config

import (
	"slices"
	"strings"
	"testing"
)

var knownKeys = Schema{
	KeyName: "string", KeyCluster: "string", KeyDataDir: "string", KeyListenClient: "string", KeyListenPeer: "string",
	KeyAdvertiseClient: "string", KeyInitialCluster: "string", KeyJoin: "bool", KeyLogLevel: "string", KeyLogFormat: "string",
	KeyHistoryAge: "duration", KeyQuota: "uint64", KeyHistoryRevs: "uint64", KeyAllowHost: "stringSlice", KeyFoundWithout: "stringSlice",
}

// FuzzFile checks that any text either yields only known settings or is rejected.
func FuzzFile(f *testing.F) {
	const valid = "name = \"n1\"\njoin = true\ninitial-cluster = [\"n1=h:1\", \"n2=h:2\"]\n"
	f.Add(valid)
	f.Add("[initial-cluster]\nn1 = \"h:1\"\n")
	f.Add("name = 7\n")
	f.Add("nane = \"\"\"\nx\"\"\"")
	f.Add("a = " + strings.Repeat("[", 60))
	if settings, err := parse("conch.toml", valid, knownKeys); err != nil || len(settings) != 3 {
		f.Fatalf("the valid seed: %v, %v", settings, err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := parse("conch.toml", text, knownKeys)
		if err != nil {
			if len(err.Error()) > 16<<10 {
				t.Fatalf("a message of %d bytes", len(err.Error()))
			}
			return
		}
		for k, v := range settings {
			if !knownKeys.has(k) {
				t.Fatalf("%q became the setting %s = %q", text, k, v)
			}
		}
	})
}

// TestDeepFile checks that a very deeply nested file is rejected without overflowing the stack.
func TestDeepFile(t *testing.T) {
	for _, text := range []string{
		"a = " + strings.Repeat("[", 1<<20-8), strings.Repeat("[", 1<<20), "a = " + strings.Repeat("{a=", 1<<18),
	} {
		if _, err := parse("conch.toml", text, knownKeys); err == nil || !strings.Contains(err.Error(), "brackets") {
			t.Errorf("%.20q…: %v", text, err)
		}
	}
}

// FuzzServe checks that accepted settings describe a reachable node, and that no settings cause a panic.
func FuzzServe(f *testing.F) {
	f.Add("n1", "n1=127.0.0.1:7754,n2=h:2", "127.0.0.1:7654", "[::1]:7754", "", "/var/lib/conch")
	f.Add("", ",", ":", "::1", "h:0", "/..")
	configure := func(name, cluster, client, peer, advertise, dir string) (Serve, error) {
		nodes, err := ParseCluster(cluster)
		if err != nil {
			return Serve{}, err
		}
		s := good()
		s.Name, s.InitialCluster, s.ListenClient, s.ListenPeer, s.AdvertiseClient, s.DataDir = name, nodes, client, peer, advertise, dir
		return s, s.Check()
	}
	if _, err := configure("n1", "n1=127.0.0.1:7754,n2=h:2", "127.0.0.1:7654", "[::1]:7754", "", "/var/lib/conch"); err != nil {
		f.Fatalf("the valid seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, cluster, client, peer, advertise, dir string) {
		s, err := configure(name, cluster, client, peer, advertise, dir)
		if err != nil {
			return
		}
		nodes := s.InitialCluster
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) || len(nodes) > maxNodes || len(name) > maxNodeName {
			t.Fatalf("%+v passed", s)
		}
		for _, n := range nodes {
			if CheckAddress("peer", n.Peer) != nil {
				t.Fatalf("%+v passed", s)
			}
		}
	})
}
