// Package clusterurl parses and formats a cluster URL, the value of CONCH_URL, which holds all the settings of a client:
//
//	conch://[KEY][:TOKEN]@HOST[:PORT][,HOST[:PORT]...][/CELL]
//
// KEY is the cluster key, the public key of the cluster's CA. TOKEN is an access token. A URL always means TLS.
//
// No error of this package quotes any part of a URL, because a damaged URL can have its token anywhere. The Python, Node and Java
// clients apply the same rules, and all are tested with clients/urls.txt.
package clusterurl

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/internal/bounds"
)

const (
	scheme       = "conch://"
	defaultPort  = "7654"
	defaultCell  = "default"
	maxAddresses = 64
	// padding may surround a URL. Environment files can leave quotes.
	padding = " \t\r\n\"'"
)

// URL is a parsed cluster URL. Key, Token and Cell are empty if the URL lacks them.
type URL struct {
	Key, Token, Cell string
	Endpoints        []string // host:port, without duplicates
}

var (
	urlPattern   = regexp.MustCompile(`(?s)^conch://(?:([^:@]*)(?::([^@]*))?@)?([^/]*)(?:/(.*))?$`)
	tokenPattern = regexp.MustCompile(`^conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}$`)
	// addressPattern limits a label to the 63 characters of DNS, so neither a key nor a token passes as a host.
	addressPattern = regexp.MustCompile(`^(\[[0-9A-Fa-f:.]{2,45}\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)(?::([1-9][0-9]{0,4}))?$`)
	// truncatedPattern matches a URL that ends within or after its key or token.
	truncatedPattern = regexp.MustCompile(`^conch://(?:[\w-]{64}|[\w-]*:conch_)[^@]*$`)
)

// Is reports whether text, which was given in place of endpoints, is meant as a URL. Such a text may contain a token, so it must
// go to [Parse] and never into a message.
func Is(text string) bool {
	return strings.Contains(strings.ToLower(text), "conch:/") || strings.Contains(text, "@") || strings.Contains(text, ":conch_")
}

// Parse parses a URL. Its errors name the cause, and the caller adds where the URL came from.
func Parse(text string) (URL, error) {
	u, err := parse(strings.Trim(text, padding))
	if err != nil {
		return URL{}, fmt.Errorf("invalid cluster URL: %w; copy the whole URL that conch access prints", err)
	}
	return u, nil
}

func parse(text string) (URL, error) {
	parts := urlPattern.FindStringSubmatch(text)
	if parts == nil {
		return URL{}, errors.New("it must start with conch://")
	}
	u := URL{Key: parts[1], Token: parts[2], Cell: parts[4]}
	if truncatedPattern.MatchString(text) || parts[3] == "" {
		return URL{}, errors.New("it ends before the addresses of the nodes")
	}
	if u.Key != "" {
		if _, err := decodeKey(u.Key); err != nil {
			return URL{}, err
		}
	}
	if u.Token != "" && !tokenPattern.MatchString(u.Token) {
		return URL{}, errors.New("the access token is incomplete or mistyped")
	}
	endpoints, err := parseAddresses(parts[3])
	if err != nil {
		return URL{}, err
	}
	u.Endpoints = endpoints
	if u.Cell != "" && bounds.CheckCell(u.Cell) != nil {
		return URL{}, errors.New("the cell must be 1 to 63 lower-case letters, digits and hyphens")
	}
	return u, nil
}

func parseAddresses(list string) ([]string, error) {
	addresses := strings.Split(list, ",")
	if len(addresses) > maxAddresses {
		return nil, fmt.Errorf("it must have at most %d addresses", maxAddresses)
	}
	var endpoints []string
	for i, address := range addresses {
		endpoint, ok := parseAddress(address)
		if !ok {
			return nil, fmt.Errorf("address %d must be HOST or HOST:PORT", i+1)
		}
		if !slices.Contains(endpoints, endpoint) {
			endpoints = append(endpoints, endpoint)
		}
	}
	return endpoints, nil
}

func parseAddress(address string) (endpoint string, ok bool) {
	parts := addressPattern.FindStringSubmatch(address)
	if parts == nil {
		return "", false
	}
	if parts[2] == "" {
		return address + ":" + defaultPort, true
	}
	_, err := strconv.ParseUint(parts[2], 10, 16)
	return address, err == nil
}

// Text returns the URL with its token. It omits the default port and the default cell.
func (u URL) Text() string {
	text := scheme + u.Key
	if u.Token != "" {
		text += ":" + u.Token
	}
	if text != scheme {
		text += "@"
	}
	addresses := make([]string, len(u.Endpoints))
	for i, endpoint := range u.Endpoints {
		addresses[i] = strings.TrimSuffix(endpoint, ":"+defaultPort)
	}
	text += strings.Join(addresses, ",")
	if u.Cell != "" && u.Cell != defaultCell {
		text += "/" + u.Cell
	}
	return text
}

// String returns the URL without its token, so that the token cannot be logged by mistake.
func (u URL) String() string {
	u.Token = ""
	return u.Text()
}

// GoString returns the same text as String, so that %#v does not print the token.
func (u URL) GoString() string { return u.String() }
