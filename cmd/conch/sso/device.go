package sso

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/oauth2"
)

// The polling intervals of the device authorization flow (RFC 8628, sections 3.2 and 3.5).
const (
	defaultPollInterval = 5 * time.Second
	slowDownIncrement   = 5 * time.Second
	maxPollInterval     = time.Hour
)

// LoginWithDeviceCode runs the device authorization flow. show must tell the user the URL to open and the code to enter there.
func (p Provider) LoginWithDeviceCode(ctx context.Context, show func(address, code string)) (*Login, error) {
	s, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	if s.oauth.Endpoint.DeviceAuthURL == "" {
		return nil, fmt.Errorf("%s does not support login with a device code: log in on a machine with a browser", p.URL)
	}
	// Keycloak requires PKCE in this flow too, if the client is registered with PKCE. Other providers ignore the parameters.
	verifier := oauth2.GenerateVerifier()
	options := s.authorizationOptions(verifier)
	if p.ClientSecret != "" {
		options = append(options, oauth2.SetAuthURLParam("client_secret", p.ClientSecret)) // DeviceAuth puts the options into the body
	}
	device, err := s.oauth.DeviceAuth(s.ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("cannot get a device code from %s: %w", p.URL, err)
	}
	show(device.VerificationURI, device.UserCode)
	form := url.Values{
		"grant_type":    {"urn:ietf:params:oauth:grant-type:device_code"},
		"device_code":   {device.DeviceCode},
		"code_verifier": {verifier},
	}
	tokens, err := pollForTokens(ctx, device, func(ctx context.Context) (*tokenResponse, error) { return s.requestTokens(ctx, form, nil) })
	if err != nil {
		return nil, fmt.Errorf("login at %s failed: %w", p.URL, err)
	}
	return s.verifyLogin(tokens, "")
}

// pollForTokens calls request until the user has approved or denied the login. Each interval starts with the previous response,
// so that a slow request cannot make the next request arrive early.
func pollForTokens(
	ctx context.Context, device *oauth2.DeviceAuthResponse, request func(context.Context) (*tokenResponse, error),
) (*tokenResponse, error) {
	if !device.Expiry.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, device.Expiry)
		defer cancel()
	}
	interval := defaultPollInterval
	if device.Interval > 0 {
		interval = time.Duration(min(device.Interval, int64(maxPollInterval.Seconds()))) * time.Second
	}
	var outage error // why the last request failed, if the provider was unavailable
	for {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return nil, errors.Join(errors.New("the code was not confirmed in time: log in again"), outage)
		}
		tokens, err := request(ctx)
		outage = nil
		var response *providerError
		switch {
		case err == nil:
			return tokens, nil
		case !errors.As(err, &response) || response.status >= http.StatusInternalServerError:
			outage, interval = err, min(2*interval, maxPollInterval)
		case response.Code == "slow_down" || response.status == http.StatusTooManyRequests:
			interval += slowDownIncrement
		case response.Code != "authorization_pending":
			return nil, err
		}
	}
}
