package host

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/config"
)

const (
	kubernetesRequestTimeout = 3 * time.Second
	// serviceAccountDir holds the pod's credentials for the Kubernetes API.
	serviceAccountDir = "var/run/secrets/kubernetes.io/serviceaccount/"
)

// kubernetesAPI is the API server of the Kubernetes cluster that runs this process. No other server gets the pod's token.
type kubernetesAPI struct {
	host, port string // empty outside a pod
	rootFS     fs.FS
}

func findKubernetesAPI(getenv func(string) (string, bool), root fs.FS) kubernetesAPI {
	host, _ := getenv("KUBERNETES_SERVICE_HOST")
	port, _ := getenv("KUBERNETES_SERVICE_PORT")
	return kubernetesAPI{host: host, port: port, rootFS: root}
}

func (k kubernetesAPI) readServiceAccount(file string) (string, error) {
	text, err := fs.ReadFile(k.rootFS, serviceAccountDir+file)
	return strings.TrimSpace(string(text)), err
}

// get decodes the JSON document at path into result. It rereads the token, which the kubelet rotates, and follows no redirect.
func (k kubernetesAPI) get(ctx context.Context, path string, result any) error {
	token, err := k.readServiceAccount("token")
	if err != nil {
		return err
	}
	ca, err := k.readServiceAccount("ca.crt")
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(ca)) {
		return fmt.Errorf("/%sca.crt contains no certificate", serviceAccountDir)
	}
	ctx, cancel := context.WithTimeout(ctx, kubernetesRequestTimeout)
	defer cancel()
	address := url.URL{Scheme: "https", Host: net.JoinHostPort(k.host, k.port), Path: path}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	client := &http.Client{
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, 4<<20))
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %.200s", response.Status, text)
	}
	return json.Unmarshal(text, result)
}

// issuerKeySources returns the key sources for the value of --kubernetes-issuer, which may be empty.
func (k kubernetesAPI) issuerKeySources(issuer string) (map[string]func(context.Context) ([]byte, error), error) {
	if issuer == "" {
		return nil, nil
	}
	if k.host == "" {
		return nil, fmt.Errorf("--%s works only in a pod, but KUBERNETES_SERVICE_HOST is not set", config.KeyKubernetesIssuer)
	}
	if _, err := k.readServiceAccount("token"); err != nil {
		return nil, fmt.Errorf("--%s needs the pod's token: set automountServiceAccountToken to true: %w", config.KeyKubernetesIssuer, err)
	}
	return map[string]func(context.Context) ([]byte, error){
		issuer: func(ctx context.Context) ([]byte, error) { return k.fetchSigningKeys(ctx, issuer) },
	}, nil
}

// fetchSigningKeys returns the keys that verify service account tokens. It ignores the jwks_uri of the discovery document, which can
// name any server.
func (k kubernetesAPI) fetchSigningKeys(ctx context.Context, issuer string) ([]byte, error) {
	var discovery struct{ Issuer string }
	if err := k.get(ctx, "/.well-known/openid-configuration", &discovery); err != nil {
		return nil, err
	}
	if discovery.Issuer != issuer {
		return nil, fmt.Errorf("--%s is %q, but the API server's issuer is %.200q", config.KeyKubernetesIssuer, issuer, discovery.Issuer)
	}
	var keys json.RawMessage
	err := k.get(ctx, "/openid/v1/jwks", &keys)
	return keys, err
}
