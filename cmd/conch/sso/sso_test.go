package sso

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestDeviceFlowPollingBacksOffAndStopsOnDenialOrExpiry checks the pause between each response and the next request of the device flow.
func TestDeviceFlowPollingBacksOffAndStopsOnDenialOrExpiry(t *testing.T) {
	pending, slowDown := &providerError{status: 400, Code: "authorization_pending"}, &providerError{status: 400, Code: "slow_down"}
	for _, x := range []struct {
		interval  int64
		responses []error // followed by a success
		pauses    string
		failure   string // a part of the error; empty for success
	}{
		{0, []error{pending}, "[5s 5s]", ""},
		{1, []error{pending, slowDown, pending}, "[1s 1s 6s 6s]", ""},
		{1, []error{errors.New("timeout"), &providerError{status: 502}}, "[1s 2s 4s]", ""},
		{1, []error{&providerError{status: 400, Code: "access_denied"}}, "[1s]", "access_denied"},
		{40, []error{pending}, "[40s]", "not confirmed in time"},
	} {
		bubble.Test(t, func(t *testing.T) {
			var pauses []time.Duration
			last := time.Now()
			device := &oauth2.DeviceAuthResponse{Interval: x.interval, Expiry: last.Add(time.Minute)}
			_, err := pollForTokens(t.Context(), device, func(context.Context) (*tokenResponse, error) {
				pauses = append(pauses, time.Since(last))
				time.Sleep(1900 * time.Millisecond) // a slow provider, in virtual time
				last = time.Now()
				if len(pauses) <= len(x.responses) {
					return nil, x.responses[len(pauses)-1]
				}
				return &tokenResponse{}, nil
			})
			if fmt.Sprint(pauses) != x.pauses {
				t.Errorf("with the responses %v: the pauses before the token requests are %v, want %s", x.responses, pauses, x.pauses)
			}
			if (err == nil) != (x.failure == "") || !strings.Contains(fmt.Sprint(err), x.failure) {
				t.Errorf("with the responses %v: pollForTokens returned the error %v, want %s",
					x.responses, err, map[bool]string{true: "none", false: fmt.Sprintf("one with %q", x.failure)}[x.failure == ""])
			}
		})
	}
}

func FuzzParseTokenResponse(f *testing.F) {
	const valid = `{"id_token": "a", "refresh_token": "b"}`
	f.Add(200, []byte(valid))
	f.Add(200, []byte(`{"error": "slow_down"}`))
	f.Add(502, []byte(`<html>`))
	if _, err := parseTokenResponse(200, []byte(valid)); err != nil {
		f.Fatalf("the valid seed is rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		tokens, err := parseTokenResponse(status, body)
		if (tokens == nil) != errors.As(err, new(*providerError)) {
			t.Errorf("parseTokenResponse = %+v, error %v, want either tokens or a providerError", tokens, err)
		}
		if tokens != nil && status/100 != 2 {
			t.Errorf("parseTokenResponse accepted HTTP status %d, want only 2xx", status)
		}
	})
}
