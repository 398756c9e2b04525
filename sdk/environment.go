package sdk

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/internal/secretfile"
	"github.com/conch-lock/conch/internal/textfile"
)

// defaultEndpoint is the client address of a node on this machine, such as the node of conch dev.
const defaultEndpoint = "127.0.0.1:7654"

// ConfigFromEnv returns the configuration in the environment variables that the conch command and the other clients read. Pass the
// result to [Dial], which itself ignores these variables. To override a variable, set its field before you call Dial.
//
//	CONCH_URL              Endpoints, TLS, the access token and Cell, as conch access prints them
//	CONCH_ENDPOINTS        Endpoints, separated by commas; the default is 127.0.0.1:7654
//	CONCH_CELL             Cell
//	CONCH_CREDENTIAL_FILE  CredentialFile
//	CONCH_INSECURE         PlainCredential
//	CONCH_CACERT           GetTLS: the file of the CA that verifies the nodes
//	CONCH_CERT, CONCH_KEY  GetTLS: the files of the client certificate and its key
//
// The other variables supply only what CONCH_URL lacks, and CONCH_ENDPOINTS must have an address in common with it.
//
// An empty variable counts as unset. CONCH_CACERT or CONCH_CERT enables TLS; without CONCH_CACERT, the system's CAs verify the nodes.
// CONCH_TLS_KEY, which conch sets for the commands that it runs, overrides CONCH_KEY.
//
// The client reads the TLS files again for each connection, so you can renew them. While they are invalid, it uses their last valid
// contents. An error of ConfigFromEnv names the variable, and matches ErrInvalid.
func ConfigFromEnv() (Config, error) {
	cfg, err := readEnvironment()
	if err != nil {
		return Config{}, invalidArgument("config", "", "%v", err)
	}
	return cfg, nil
}

func readEnvironment() (Config, error) {
	url, err := clusterurl.FromEnvironment(os.Getenv)
	if err != nil {
		return Config{}, err
	}
	endpoints, err := readEndpoints(url)
	if err != nil {
		return Config{}, err
	}
	insecure := strings.ToLower(strings.TrimSpace(os.Getenv("CONCH_INSECURE")))
	cfg := Config{
		Endpoints:       endpoints,
		Cell:            strings.TrimSpace(os.Getenv("CONCH_CELL")),
		CredentialFile:  os.Getenv("CONCH_CREDENTIAL_FILE"),
		PlainCredential: slices.Contains([]string{"true", "t", "yes", "y", "on", "1"}, insecure),
	}
	files := tlsFiles{ca: os.Getenv("CONCH_CACERT"), cert: os.Getenv("CONCH_CERT"), keyVariable: "CONCH_TLS_KEY"}
	if os.Getenv(files.keyVariable) == "" {
		files.keyVariable = "CONCH_KEY"
	}
	files.key = os.Getenv(files.keyVariable)
	if url != nil {
		cfg.Cell = cmp.Or(url.Cell, cfg.Cell)
		if url.Token != "" {
			cfg.CredentialFile, cfg.urlToken = "", func() string { return url.Token }
		}
		if url.Key != "" {
			files.ca, files.clusterKey = "", url.Key
		}
	}
	switch {
	case files.ca != "" || files.cert != "":
		cfg.GetTLS, err = files.newReloader()
	case url != nil:
		cfg.TLS, err = clusterurl.TLS(url.Key)
	case strings.Contains(strings.ToLower(os.Getenv(clusterurl.EndpointsVariable)), "https://"):
		err = errors.New("CONCH_ENDPOINTS with https:// requires CONCH_CACERT, the CA certificate for verifying the nodes")
	}
	return cfg, err
}

// readEndpoints returns the endpoints of url, or those of CONCH_ENDPOINTS if url is nil.
func readEndpoints(url *clusterurl.URL) ([]string, error) {
	list := os.Getenv(clusterurl.EndpointsVariable)
	if url != nil && (strings.TrimSpace(list) == "" || clusterurl.Is(list)) {
		return url.Endpoints, nil
	}
	endpoints, err := parseEndpoints(list)
	if err != nil {
		return nil, fmt.Errorf("CONCH_ENDPOINTS: %w", err)
	}
	if url != nil {
		return url.Endpoints, url.CheckEndpoints(endpoints)
	}
	return endpoints, nil
}

// parseEndpoints splits a list of addresses at commas, semicolons and white space. An address may be quoted, or be an HTTP URL.
func parseEndpoints(list string) ([]string, error) {
	if strings.TrimSpace(list) == "" {
		return []string{defaultEndpoint}, nil
	}
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;"'`, r) }
	endpoints := strings.FieldsFunc(list, isSeparator)
	if len(endpoints) == 0 {
		return nil, fmt.Errorf("%q lists no endpoint: must be host:port, separated by commas", list)
	}
	for i, word := range endpoints {
		scheme, address, isURL := strings.Cut(word, "://")
		if isURL && (strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https")) {
			endpoints[i] = strings.TrimSuffix(address, "/")
		}
		if !isHostPort(endpoints[i]) {
			return nil, fmt.Errorf("invalid endpoint %q: must be host:port, such as %s", word, defaultEndpoint)
		}
	}
	return endpoints, nil
}

func isHostPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || strings.Contains(host, "/") {
		return false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0
}

// tlsFiles holds the paths of a client's PEM files. The key is used only with a certificate.
type tlsFiles struct {
	ca, cert, key string
	keyVariable   string // the environment variable that named the key
	clusterKey    string // the key of CONCH_URL, which verifies the nodes in place of ca
}

// newReloader loads the files, and returns a function for Config.GetTLS that loads them again at each call.
func (f tlsFiles) newReloader() (func() *tls.Config, error) {
	first, err := f.load()
	if err != nil {
		return nil, err
	}
	var lastValid atomic.Pointer[tls.Config]
	lastValid.Store(first)
	return func() *tls.Config {
		// A renewal replaces the files one at a time, so they can be invalid for a moment.
		if current, err := f.load(); err == nil {
			lastValid.Store(current)
		}
		return lastValid.Load()
	}, nil
}

func (f tlsFiles) load() (*tls.Config, error) {
	cfg, err := clusterurl.TLS(f.clusterKey)
	if err != nil {
		return nil, err
	}
	if f.ca != "" {
		ca, err := readPEM("CONCH_CACERT", f.ca)
		if err != nil {
			return nil, err
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(ca) {
			return nil, fmt.Errorf("CONCH_CACERT: %s contains no PEM certificate", f.ca)
		}
	}
	if f.cert == "" {
		return cfg, nil
	}
	if f.key == "" {
		return nil, errors.New("CONCH_CERT requires CONCH_KEY, the file of the certificate's private key")
	}
	cert, err := readPEM("CONCH_CERT", f.cert)
	if err != nil {
		return nil, err
	}
	key, err := readPEM(f.keyVariable, f.key)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("CONCH_CERT and %s: %w", f.keyVariable, err)
	}
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, nil
}

// readPEM reads the file that an environment variable names.
func readPEM(variable, path string) ([]byte, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", variable, secretfile.Redact(err))
	}
	return text, nil
}
