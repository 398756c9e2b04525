package clusterurl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Variable is the environment variable that holds a client's URL.
const Variable = "CONCH_URL"

// EndpointsVariable is the environment variable that lists endpoints. It may hold a URL instead.
const EndpointsVariable = "CONCH_ENDPOINTS"

// FromEnvironment returns the URL in CONCH_URL, or else the URL in CONCH_ENDPOINTS. It returns nil if neither has a URL. If
// CONCH_ENDPOINTS lists plain endpoints, the caller must parse them and call [URL.CheckEndpoints].
func FromEnvironment(getenv func(name string) string) (*URL, error) {
	var found *URL
	if text := getenv(Variable); strings.TrimSpace(text) != "" {
		u, err := Parse(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", Variable, err)
		}
		found = &u
	}
	text := getenv(EndpointsVariable)
	if !Is(text) {
		return found, nil
	}
	u, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", EndpointsVariable, err)
	}
	if found == nil {
		return &u, nil
	}
	return found, found.CheckEndpoints(u.Endpoints)
}

// CheckEndpoints returns an error if none of the endpoints, which come from CONCH_ENDPOINTS, is in the URL. The two variables then
// probably name two clusters, and a client that ignores CONCH_URL would not share its locks with the other clients.
func (u URL) CheckEndpoints(endpoints []string) error {
	for _, endpoint := range endpoints {
		if slices.ContainsFunc(u.Endpoints, func(own string) bool { return strings.EqualFold(own, endpoint) }) {
			return nil
		}
	}
	return errors.New("CONCH_URL and CONCH_ENDPOINTS have no address in common: unset one of them")
}
