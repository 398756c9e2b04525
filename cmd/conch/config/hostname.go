package config

import (
	"net"
	"strings"
)

// WithHostName replaces the missing host in an advertised client address such as ":7654" with the machine's host name. In a
// container, that name is not known before the start.
func (s Serve) WithHostName(hostName func() (string, error)) (Serve, error) {
	port, hasNoHost := strings.CutPrefix(s.AdvertiseClient, ":")
	if !hasNoHost || strings.Contains(port, ":") {
		return s, nil
	}
	host, err := hostName()
	if err != nil {
		return s, invalidSetting(KeyAdvertiseClient, s.AdvertiseClient, "must name a host, because this machine's host name is unknown: %v",
			err)
	}
	s.AdvertiseClient = net.JoinHostPort(host, port)
	return s, nil
}
