package config

import "testing"

func TestFindLocalNodeDerivesClientEndpointFromNodeSettings(t *testing.T) {
	tls := func(more map[string]string) map[string]string {
		more["cert"], more["key"], more["cacert"] = "node.crt", "node.key", "ca.crt"
		return more
	}
	for _, x := range []struct {
		what     string
		settings map[string]string
		want     LocalNode
	}{
		{"none", nil, LocalNode{}},
		{"an address", map[string]string{KeyDataDir: "/data", KeyListenClient: "10.0.0.1:7654"}, LocalNode{
			DataDir: "/data", Endpoint: "10.0.0.1:7654",
		}},
		{"with a scheme", map[string]string{KeyListenClient: "http://10.0.0.1:7654/"}, LocalNode{Endpoint: "10.0.0.1:7654"}},
		{"every address", map[string]string{KeyListenClient: "0.0.0.0:7655", KeyAdvertiseClient: "198.51.100.1:443"}, LocalNode{
			Endpoint: "127.0.0.1:7655",
		}},
		{"no host", map[string]string{KeyListenClient: ":7655"}, LocalNode{Endpoint: "127.0.0.1:7655"}},
		{"every address of IPv6", map[string]string{KeyListenClient: "[::]:7655"}, LocalNode{Endpoint: "localhost:7655"}},
		{"one of IPv6", map[string]string{KeyListenClient: "[fd00::1]:7655"}, LocalNode{Endpoint: "[fd00::1]:7655"}},
		{"any port", map[string]string{KeyListenClient: "127.0.0.1:0"}, LocalNode{}},
		{"TLS", tls(map[string]string{KeyListenClient: "10.0.0.1:7654"}), LocalNode{Endpoint: "10.0.0.1:7654", Cacert: "ca.crt"}},
		{"TLS for a name", tls(map[string]string{KeyListenClient: "0.0.0.0:7654", KeyAdvertiseClient: "n1.example:7654"}), LocalNode{
			Endpoint: "n1.example:7654", Cacert: "ca.crt",
		}},
	} {
		if got := FindLocalNode(func(key string) string { return x.settings[key] }); got != x.want {
			t.Errorf("%s: FindLocalNode = %+v, want %+v", x.what, got, x.want)
		}
	}
}
