package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func good() Serve {
	return Serve{
		Name: "n1", DataDir: "/var/lib/conch", ListenClient: "127.0.0.1:7654", ListenPeer: "127.0.0.1:7754",
		InitialCluster: []Node{{"n1", "127.0.0.1:7754"}, {"n2", "127.0.0.1:7755"}, {"n3", "[::1]:7756"}},
		LogLevel:       "info", LogFormat: "json",
	}
}

// TestRejoiningNodeIsAddedToInitialClusterList checks that a node that asks to join the cluster need not be in the initial cluster
// list, provided that it advertises its address.
func TestRejoiningNodeIsAddedToInitialClusterList(t *testing.T) {
	s := good()
	s.Name, s.Rejoin, s.AdvertisePeer = "n4", true, "10.0.0.4:7754"
	listed := s.WithSelfListed()
	err := listed.Check()
	if err != nil {
		t.Errorf("Check rejects the settings with the node listed: %v", err)
	}
	if len(listed.InitialCluster) != 4 {
		t.Errorf("WithSelfListed lists %v, want 4 nodes", listed.InitialCluster)
	}
	if len(s.InitialCluster) != 3 {
		t.Errorf("the original settings list %v, want their 3 nodes unchanged", s.InitialCluster)
	}
	if again := listed.WithSelfListed(); len(again.InitialCluster) != 4 {
		t.Errorf("a second WithSelfListed lists %v, want 4 nodes as before", again.InitialCluster)
	}
	s.Rejoin = false
	if err := s.WithSelfListed().Check(); !strings.Contains(fmt.Sprint(err), "must be one of the nodes in initial-cluster") {
		t.Errorf("Check of an unlisted node that does not ask to join returned %v, want \"must be one of the nodes\"", err)
	}
}

func TestCheckAcceptsValidServeSettingsAndExplainsInvalidOnes(t *testing.T) {
	tests := []struct {
		name   string
		change func(*Serve)
		want   string // empty if the settings are valid
	}{
		{"good", func(*Serve) {}, ""},
		{"one node", func(s *Serve) { s.InitialCluster = s.InitialCluster[:1] }, ""},
		{"wildcard with an address for clients", func(s *Serve) { s.ListenClient, s.AdvertiseClient = ":7654", "10.0.0.1:7654" }, ""},
		{"any port", func(s *Serve) { s.ListenClient, s.ListenPeer = "127.0.0.1:0", "127.0.0.1:0" }, ""},
		{"no name", func(s *Serve) { s.Name = "" }, "name: the node name must not be empty: use 1 to 64 letters, digits, '-', '_' or '.'"},
		{"bad cluster", func(s *Serve) { s.Cluster = "a/b" }, `cluster: "a/b": a cluster name must be 1 to 64`},
		{"bad name", func(s *Serve) { s.Name = "n 1" }, `name: "n 1": a node name must be 1 to 64`},
		{"long name", func(s *Serve) { s.Name = strings.Repeat("n", 65) }, "a node name must be 1 to 64"},
		{"name not in cluster", func(s *Serve) { s.Name = "n4" },
			`name: "n4": must be one of the nodes in initial-cluster (n1=127.0.0.1:7754,n2=127.0.0.1:7755,n3=[::1]:7756)`},
		{"no directory", func(s *Serve) { s.DataDir = "" }, "data-dir: must be set"},
		{"root directory", func(s *Serve) { s.DataDir = "/.." }, `data-dir: "/..": must be a directory that only this node uses`},
		{"no listen-client", func(s *Serve) { s.ListenClient = "" }, "listen-client: must be set to HOST:PORT"},
		{"no port", func(s *Serve) { s.ListenClient = "localhost" }, `listen-client: "localhost": must be HOST:PORT`},
		{"port too large", func(s *Serve) { s.ListenPeer = "localhost:65536" },
			`listen-peer: "localhost:65536": the port must be a number up to 65535`},
		{"port a word", func(s *Serve) { s.ListenPeer = "localhost:http" }, `the port must be a number up to 65535, got "http"`},
		{"same ports", func(s *Serve) { s.ListenPeer = s.ListenClient }, `listen-peer: "127.0.0.1:7654": must differ from listen-client`},
		{"unreachable for clients", func(s *Serve) { s.ListenClient = "0.0.0.0:7654" },
			`advertise-client: must be set to the address that clients use to reach this node, because listen-client "0.0.0.0:7654" listens on all interfaces`},
		{"advertised wildcard", func(s *Serve) { s.AdvertiseClient = "[::]:7654" },
			`advertise-client: "[::]:7654": must be a specific address`},
		{"no cluster", func(s *Serve) { s.InitialCluster = nil },
			"initial-cluster: must list 1 to 15 nodes as comma-separated NAME=HOST:PORT, got 0"},
		{"duplicate name", func(s *Serve) { s.InitialCluster[1].Name = "n1" }, `the name "n1" is used twice`},
		{"duplicate address", func(s *Serve) { s.InitialCluster[1].Peer = "127.0.0.1:7754" },
			`nodes "n1" and "n2" have the same address 127.0.0.1:7754`},
		{"peer without port", func(s *Serve) { s.InitialCluster[1].Peer = "h" }, `initial-cluster: "h": must be HOST:PORT`},
		{"peer at port 0", func(s *Serve) { s.InitialCluster[1].Peer = "h:0" }, "the port must be between 1 and 65535"},
		{"peer everywhere", func(s *Serve) { s.InitialCluster[1].Peer = ":7" }, "must be a specific address"},
		{"join alone", func(s *Serve) { s.InitialCluster, s.Join = s.InitialCluster[:1], true }, ""},
		{"rejoin alone", func(s *Serve) { s.InitialCluster, s.Rejoin = s.InitialCluster[:1], true },
			"requires the other nodes of the cluster"},
		{"further names", func(s *Serve) {
			s.AllowHosts = []string{"conch.example", "localhost", "::1", "conch.*.svc", "conch.example."}
		}, ""},
		{"name with a port", func(s *Serve) { s.AllowHosts = []string{"conch.example:7654"} },
			`allow-host: "conch.example:7654": must be a host name`},
		{"wildcard domain", func(s *Serve) { s.AllowHosts = []string{"conch.*"} }, `allow-host: "conch.*": must be a host name`},
		{"part of a label", func(s *Serve) { s.AllowHosts = []string{"conch.a*.svc"} }, `allow-host: "conch.a*.svc": must be a host name`},
		{"any name", func(s *Serve) { s.AllowHosts = []string{"*.example"} }, `allow-host: "*.example": must be a host name`},
		{"other sites", func(s *Serve) { s.AllowOrigins = []string{"https://app.example", "http://localhost:3000", "*"} }, ""},
		{"a site with a path", func(s *Serve) { s.AllowOrigins = []string{"https://app.example/"} },
			`allow-origin: "https://app.example/": must be a web origin`},
		{"a site without a scheme", func(s *Serve) { s.AllowOrigins = []string{"app.example"} },
			`allow-origin: "app.example": must be a web origin`},
		{"log level", func(s *Serve) { s.LogLevel = "loud" }, `log-level: "loud": must be one of debug, info, warn, error`},
		{"log format", func(s *Serve) { s.LogFormat = "xml" }, `log-format: "xml": must be one of json, text`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := good()
			tt.change(&s)
			err := s.Check()
			if tt.want == "" {
				if err != nil {
					t.Fatalf("Check rejects valid settings: %v", err)
				}
				return
			}
			var e *Error
			if !errors.As(err, &e) || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("Check returned %v, want a config Error with %q", err, tt.want)
			}
		})
	}
}

func TestSingleNodeConfigDerivesInitialClusterFromPeerAddress(t *testing.T) {
	for _, tt := range []struct{ name, listen, want, refused string }{
		{"", "127.0.0.1:7754", "n1=127.0.0.1:7754", ""},
		{"solo", "10.0.0.1:7754", "solo=10.0.0.1:7754", ""},
		{"", ":7754", "n1=127.0.0.1:7754", ""},
		{"", "[::]:7754", "n1=127.0.0.1:7754", ""},
		{"", "[::1]:7754", "n1=[::1]:7754", ""},
		{"", "127.0.0.1:0", "", "listen-peer: \"127.0.0.1:0\": must have a fixed port"},
		{"", "", "", "listen-peer: must be set"},
		{"", "here", "", "must be HOST:PORT"},
	} {
		s, err := Serve{
			Name:         tt.name,
			DataDir:      "/d",
			ListenClient: "127.0.0.1:1",
			ListenPeer:   tt.listen,
			LogLevel:     "info",
			LogFormat:    "json",
		}.AsSingleNode()
		if tt.refused != "" {
			if err == nil || !strings.Contains(err.Error(), tt.refused) {
				t.Errorf("AsSingleNode with listen-peer %q returned %v, want %q in the error", tt.listen, err, tt.refused)
			}
			continue
		}
		if err == nil {
			err = s.Check()
		}
		if got := formatCluster(s.InitialCluster); got != tt.want || err != nil {
			t.Errorf("AsSingleNode with listen-peer %q gives the cluster %s, error %v, want %s and no error", tt.listen, got, err, tt.want)
		}
	}
}

func TestParseClusterAcceptsOnlyNamedAddresses(t *testing.T) {
	got, err := ParseCluster("n1=a:1, n2=b:2")
	if want := []Node{{"n1", "a:1"}, {"n2", "b:2"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("ParseCluster = %v, error %v, want %v and no error", got, err, want)
	}
	if _, err := ParseCluster("n1=a:1,b:2"); err == nil || !strings.Contains(err.Error(), `"b:2" must be NAME=HOST:PORT`) {
		t.Errorf("ParseCluster with an unnamed node returned %v, want an error that b:2 must be NAME=HOST:PORT", err)
	}
}

func TestReadFileParsesValidSettingsAndExplainsInvalidOnes(t *testing.T) {
	known := Schema{
		KeyAllowHost: "stringSlice", KeyName: "string", KeyDataDir: "string", KeyListenClient: "string", KeyInitialCluster: "string",
		KeyJoin: "bool", KeyBootstrapWithout: "stringSlice", KeyMaxLevel: "int",
	}
	tests := []struct {
		name, text string
		want       map[string]string
		err        string
	}{
		{"strings", "name = \"n1\"\njoin = true\n", map[string]string{"name": "n1", "join": "true"}, ""},
		{"cluster as text", `initial-cluster = "n1=a:1,n2=b:2"`, map[string]string{"initial-cluster": "n1=a:1,n2=b:2"}, ""},
		{"cluster as a list", `initial-cluster = ["n1=a:1", "n2=b:2"]`, map[string]string{"initial-cluster": "n1=a:1,n2=b:2"}, ""},
		{"cluster as a table", "[initial-cluster]\nn2 = \"b:2\"\nn1 = \"a:1\"\n",
			map[string]string{"initial-cluster": "n1=a:1,n2=b:2"}, ""},
		{"nodes that are gone", `bootstrap-without = ["n2", "n3"]`, map[string]string{"bootstrap-without": "n2,n3"}, ""},
		{"a level", "max-level = 2", map[string]string{"max-level": "2"}, ""},
		{"names of hosts", `allow-host = ["a.example", "b.example"]`, map[string]string{"allow-host": "a.example,b.example"}, ""},
		{"empty", "", map[string]string{}, ""},
		{"misspelled key", `listen-clinet = "x"`, nil, `unknown key "listen-clinet": did you mean "listen-client"?`},
		{"unknown", `colour = "red"`, nil,
			`unknown key "colour": valid keys are allow-host, bootstrap-without, data-dir, initial-cluster, join, listen-client, max-level, name`},
		{"syntax", "name = \"n1\"\nname = = 3\n", nil, "line 2"},
		{"twice", "name = \"n1\"\nname = \"n2\"\n", nil, "line 2"},
		{"a number as a name", "name = 5", nil, `name: must be a quoted string, got 5: write name = "5"`},
		{"a list as a name", `name = ["n1"]`, nil, `name: must be a quoted string, got [n1]: write name = "n1"`},
		{"a number with a point", "name = 1.5", nil, "name: must be a quoted string, got 1.5"},
		{"a date", "name = 2026-01-02", nil, "name: must be a quoted string, got 2026-01-02"},
		{"a port", "listen-client = 7654", nil, `listen-client: must be a quoted string, got 7654: write listen-client = "127.0.0.1:7654"`},
		{"text as a switch", `join = "true"`, map[string]string{"join": "true"}, ""},
		{"a number as a switch", "join = 1", nil, "join: must be true or false, got 1: write join = true"},
		{"a switch as the cluster", "initial-cluster = true", nil,
			"initial-cluster: must be a string, a list of strings or a table of strings, got true"},
		{"a list of numbers", "initial-cluster = [1]", nil, "initial-cluster: element 1 must be a string, got 1"},
		{"a table of numbers", "[initial-cluster]\nn1 = 1", nil, "n1 must be a node's address in quotes, got 1"},
		{"too large", "#" + strings.Repeat("x", maxFileBytes), nil, "at most 1048576 bytes"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "conch.toml")
			if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := ReadFile(path, known)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Fatalf("ReadFile returned %v, want %q in the error", err, tt.err)
				}
				if !strings.Contains(err.Error(), path) {
					t.Fatalf("ReadFile returned %v, want the path %s in the error", err, path)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if len(got) != len(tt.want) {
				t.Fatalf("ReadFile = %v, want %v", got, tt.want)
			}
			for k, v := range tt.want {
				if got[k] != v {
					t.Errorf("ReadFile returned the setting %s = %q, want %q", k, got[k], v)
				}
			}
		})
	}
	if _, err := ReadFile("/no/such/file", known); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("ReadFile of a missing file returned %v, want ErrNotExist", err)
	}
}

func TestEditDistanceCountsTranspositionAsOneEdit(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"abc", "abc", 0}, {"abc", "acb", 1}, {"abcd", "badc", 2}, {"kitten", "sitting", 3}, {"", "xy", 2}} {
		if got := EditDistance(tt.a, tt.b); got != tt.want {
			t.Errorf("EditDistance(%q, %q) = %d, want %d", tt.a, tt.b, got, tt.want)
		}
	}
}

func TestClosestMatchesSuggestsOnlySimilarWords(t *testing.T) {
	known := []string{"lock", "locks", "elect", "elections", "kv", "status"}
	for word, want := range map[string][]string{
		"lokc": {"lock"}, "unlock": {"lock"}, "loks": {"locks"}, "electon": {"elect", "elections"}, "vk": {"kv"},
		"st": {"status"}, "ls": nil, "s": nil, "": nil, "nonsense": nil, strings.Repeat("x", 1<<20): nil,
	} {
		if got := ClosestMatches(word, known); !slices.Equal(got, want) {
			t.Errorf("ClosestMatches(%.20q) = %q, want %q", word, got, want)
		}
	}
}
