package config

import (
	"slices"
	"strings"
	"testing"
)

var knownKeys = Schema{
	KeyName: "string", KeyCluster: "string", KeyDataDir: "string", KeyListenClient: "string", KeyListenPeer: "string",
	KeyAdvertiseClient: "string", KeyInitialCluster: "string", KeyJoin: "bool", KeyLogLevel: "string", KeyLogFormat: "string",
	KeyHistoryAge: "duration", KeyQuota: "uint64", KeyHistoryRevs: "uint64", KeyAllowHost: "stringSlice",
	KeyBootstrapWithout: "stringSlice",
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
		f.Fatalf("the valid seed parses as %v, error %v, want 3 settings and no error", settings, err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := parse("conch.toml", text, knownKeys)
		if err != nil {
			if len(err.Error()) > 16<<10 {
				t.Fatalf("the error message has %d bytes, want at most 16 KiB", len(err.Error()))
			}
			return
		}
		for k, v := range settings {
			if !knownKeys.has(k) {
				t.Fatalf("parse(%q) returned the unknown setting %s = %q, want only known settings", text, k, v)
			}
		}
	})
}

// TestDeeplyNestedFileIsRejected checks that a very deeply nested file is rejected without overflowing the stack.
func TestDeeplyNestedFileIsRejected(t *testing.T) {
	for _, text := range []string{
		"a = " + strings.Repeat("[", 1<<20-8), strings.Repeat("[", 1<<20), "a = " + strings.Repeat("{a=", 1<<18),
	} {
		if _, err := parse("conch.toml", text, knownKeys); err == nil || !strings.Contains(err.Error(), "brackets") {
			t.Errorf("parse(%.20q…) returned %v, want an error about brackets", text, err)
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
		f.Fatalf("the valid seed is rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, cluster, client, peer, advertise, dir string) {
		s, err := configure(name, cluster, client, peer, advertise, dir)
		if err != nil {
			return
		}
		nodes := s.InitialCluster
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name }) {
			t.Fatalf("Check accepted the name %q, which is not in the initial cluster %v, want an error", name, nodes)
		}
		if len(nodes) > maxNodes {
			t.Fatalf("Check accepted %d nodes, want at most %d", len(nodes), maxNodes)
		}
		if len(name) > maxNodeName {
			t.Fatalf("Check accepted a name of %d bytes, want at most %d", len(name), maxNodeName)
		}
		for _, n := range nodes {
			if CheckAddress("peer", n.Peer) != nil {
				t.Fatalf("Check accepted the invalid peer address %q, want an error; settings: %+v", n.Peer, s)
			}
		}
	})
}
