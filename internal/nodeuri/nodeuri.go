// Package nodeuri builds and reads the URI that identifies a node in its certificate: conch://CLUSTER/node/NAME.
//
// X.509 allows only ASCII domain names without empty labels as the host of a URI. Any other cluster name is written as a tilde and
// the name's bytes in hexadecimal. No cluster name contains a tilde, so two clusters never have the same host.
package nodeuri

import (
	"encoding/hex"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

const hexPrefix = "~"

// New returns the URI of a node.
func New(cluster, node string) *url.URL {
	host := cluster
	hasEmptyLabel := slices.Contains(strings.Split(cluster, "."), "")
	if hasEmptyLabel || strings.ContainsFunc(cluster, func(r rune) bool { return r > unicode.MaxASCII }) {
		host = hexPrefix + hex.EncodeToString([]byte(cluster))
	}
	return &url.URL{Scheme: "conch", Host: host, Path: "/node/" + node}
}

// Cluster returns the cluster name in the URI of a node.
func Cluster(uri *url.URL) string {
	digits, isEncoded := strings.CutPrefix(uri.Host, hexPrefix)
	if name, err := hex.DecodeString(digits); isEncoded && err == nil {
		return string(name)
	}
	return uri.Host
}
