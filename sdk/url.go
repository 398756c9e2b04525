package sdk

import (
	"strings"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// expandURL returns the configuration with the parts of the cluster URL in Endpoints, if Endpoints has a URL. Fields that are set
// take precedence over the URL.
func (c Config) expandURL() (Config, error) {
	text := strings.Join(c.Endpoints, ",") // The caller may have split a setting at its commas.
	if !clusterurl.Is(text) {
		return c, nil
	}
	u, err := clusterurl.Parse(text)
	if err != nil {
		return c, err
	}
	c.Endpoints = u.Endpoints
	if c.Cell == "" {
		c.Cell = u.Cell
	}
	if u.Token != "" {
		c.urlToken = func() string { return u.Token }
	}
	if c.TLS == nil {
		c.TLS, err = clusterurl.TLS(u.Key)
	}
	return c, err
}
