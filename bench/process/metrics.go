package process

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
)

// Metrics is a server's metrics in the text format of Prometheus.
type Metrics string

// ReadMetrics reads the metrics of a server, on a new connection. A nil secure means plain HTTP, and tokenFile may be empty.
func ReadMetrics(ctx context.Context, endpoint string, secure *tls.Config, tokenFile string) (Metrics, error) {
	url := "http://" + endpoint + "/metrics"
	if secure != nil {
		url = "https://" + endpoint + "/metrics"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	if tokenFile != "" {
		token, err := os.ReadFile(tokenFile)
		if err != nil {
			return "", err
		}
		request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, text)
	}
	return Metrics(text), err
}

// Sum adds up all series of a metric. It returns an error if there is none.
func (m Metrics) Sum(name string) (sum float64, err error) {
	err = fmt.Errorf("the server has no metric %s", name)
	for line := range strings.Lines(string(m)) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			var value float64
			value, err = strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			if err != nil {
				return 0, err
			}
			sum += value
		}
	}
	return sum, err
}
