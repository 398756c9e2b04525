package pgfence

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// This file handles the connection parameters that psql knows, and that pgconn would send to the server as unknown settings.

// defaultHostTimeout is the connect_timeout of a host that has another host after it, so that a silent host does not hide the others.
const defaultHostTimeout = 5 * time.Second

// ignoredParams affect neither the security of a short connection, nor the database that it reaches.
var ignoredParams = []string{
	"keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout", "fallback_application_name",
	"load_balance_hosts", "sslcompression", "sslkeylogfile", "gsslib", "gssdelegation",
}

// unsupportedParams ask for checks or credentials that pgconn lacks.
var unsupportedParams = []string{
	"sslcrl", "sslcrldir", "requirepeer", "scram_client_key", "scram_server_key",
	"oauth_issuer", "oauth_client_id", "oauth_client_secret", "oauth_scope",
}

var tlsVersions = map[string]uint16{
	"": 0, "tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13,
}

// endpoint is one host of a URL.
type endpoint struct {
	host    string
	port    uint16
	address string // the hostaddr, or ""
}

// parseHosts returns the settings for each host of a URL. It parses the URL again for each, because pgconn searches the password file
// only for the first host, and without the default name of the database.
func parseHosts(getenv Getenv, rawURL string, parse func(string) (*pgconn.Config, error)) (hosts []*pgconn.Config, err error) {
	all, err := parse(rawURL)
	if err != nil {
		return nil, err
	}
	endpoints, err := listEndpoints(all, takeParam(getenv, all, "hostaddr"))
	if err != nil {
		return nil, err
	}
	overrides := url.Values{"dbname": {cmp.Or(all.Database, all.User)}}
	for i, e := range endpoints {
		overrides.Set("host", e.host)
		overrides.Set("port", strconv.Itoa(int(e.port)))
		config, err := parse(withParams(rawURL, overrides))
		if err != nil {
			return nil, err
		}
		if err := applySecurityParams(getenv, config); err != nil {
			return nil, err
		}
		removeClientParams(config)
		if e.address != "" {
			config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{e.address}, nil }
		}
		if i < len(endpoints)-1 {
			config.ConnectTimeout = cmp.Or(config.ConnectTimeout, defaultHostTimeout)
		}
		hosts = append(hosts, config)
	}
	return hosts, nil
}

// listEndpoints pairs the hosts of the settings with the addresses of the parameter hostaddr.
func listEndpoints(config *pgconn.Config, hostaddr string) ([]endpoint, error) {
	var endpoints []endpoint
	for _, attempt := range listAttempts(config) {
		endpoints = append(endpoints, endpoint{host: attempt.Host, port: attempt.Port})
	}
	endpoints = slices.Compact(endpoints)
	if hostaddr == "" {
		return endpoints, nil
	}
	addresses := strings.Split(hostaddr, ",")
	if len(endpoints) == 1 {
		endpoints = slices.Repeat(endpoints, len(addresses))
	}
	for i, address := range addresses {
		if _, err := netip.ParseAddr(address); len(addresses) != len(endpoints) || (address != "" && err != nil) {
			return nil, errors.New("hostaddr must have one IP address for each host")
		}
		endpoints[i].address = address
		if address != "" && isSocket(endpoints[i].host) { // The default host is a socket.
			endpoints[i].host = address
		}
	}
	return endpoints, nil
}

// listAttempts returns pgconn's connection attempts in order. A host has two if TLS is optional.
func listAttempts(config *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}}, config.Fallbacks...)
}

func isSocket(host string) bool {
	network, _ := pgconn.NetworkAddress(host, 0)
	return network == "unix"
}

// withParams appends parameters to a URL. They take precedence over its other parts.
func withParams(rawURL string, params url.Values) string {
	afterCredentials := rawURL[strings.LastIndex(rawURL, "@")+1:]
	switch _, query, hasQuery := strings.Cut(afterCredentials, "?"); {
	case !hasQuery:
		rawURL += "?"
	case query != "" && !strings.HasSuffix(query, "&"):
		rawURL += "&"
	}
	return rawURL + strings.ReplaceAll(params.Encode(), "+", "%20")
}

// takeParam removes a parameter from the settings for the server, and returns its value, or else that of its PG variable.
func takeParam(getenv Getenv, config *pgconn.Config, name string) string {
	value, isSet := config.RuntimeParams[name]
	if !isSet {
		return getenv.value("PG" + strings.ToUpper(strings.ReplaceAll(name, "_", "")))
	}
	delete(config.RuntimeParams, name)
	return value
}

// removeClientParams removes the remaining parameters that the server would reject.
func removeClientParams(config *pgconn.Config) {
	for _, name := range ignoredParams {
		delete(config.RuntimeParams, name)
	}
	delete(config.RuntimeParams, "hostaddr")
	if config.RuntimeParams["client_encoding"] == "auto" {
		delete(config.RuntimeParams, "client_encoding")
	}
}

// appliesTo reports whether psql would use a parameter for the host of the settings.
func appliesTo(config *pgconn.Config, name string) bool {
	switch name {
	case "requirepeer":
		return isSocket(config.Host)
	case "sslcrl", "sslcrldir":
		return slices.ContainsFunc(listAttempts(config), func(attempt *pgconn.FallbackConfig) bool { return attempt.TLSConfig != nil })
	}
	return true
}

// applySecurityParams enforces or rejects each parameter that asks for more security. The settings must have one host.
func applySecurityParams(getenv Getenv, config *pgconn.Config) error {
	for _, name := range unsupportedParams {
		if takeParam(getenv, config, name) != "" && appliesTo(config, name) {
			return fmt.Errorf("%s is not supported: to connect without it, set %s to a URL with an empty %[1]s=", name, urlVariable)
		}
	}
	if !slices.Contains([]string{"", "disable", "prefer"}, takeParam(getenv, config, "gssencmode")) {
		return errors.New("gssencmode must be disable or prefer, because GSSAPI is not supported")
	}
	minVersion, isMinValid := tlsVersions[strings.ToLower(takeParam(getenv, config, "ssl_min_protocol_version"))]
	maxVersion, isMaxValid := tlsVersions[strings.ToLower(takeParam(getenv, config, "ssl_max_protocol_version"))]
	if !isMinValid || !isMaxValid {
		return errors.New("ssl_min_protocol_version and ssl_max_protocol_version must be TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3")
	}
	requiresTLS := strings.HasPrefix(takeParam(getenv, config, "requiressl"), "1") && !isSocket(config.Host)
	for _, attempt := range listAttempts(config) {
		if attempt.TLSConfig != nil {
			attempt.TLSConfig.MinVersion, attempt.TLSConfig.MaxVersion = minVersion, maxVersion
		} else if requiresTLS {
			return errors.New("the obsolete requiressl is not supported: use sslmode=require")
		}
	}
	return nil
}
