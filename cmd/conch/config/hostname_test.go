package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestMissingAdvertisedHostDefaultsToHostName(t *testing.T) {
	for advertised, want := range map[string]string{
		":7654": "box:7654", "": "", "n1:7654": "n1:7654", "[::]:7654": "[::]:7654", "::1": "::1",
	} {
		s, err := Serve{AdvertiseClient: advertised}.WithHostName(func() (string, error) { return "box", nil })
		if err != nil || s.AdvertiseClient != want {
			t.Errorf("WithHostName turns %q into %q, error %v, want %q and no error", advertised, s.AdvertiseClient, err, want)
		}
	}
	_, err := Serve{AdvertiseClient: ":7654"}.WithHostName(func() (string, error) { return "", errors.New("no name") })
	if !strings.Contains(fmt.Sprint(err), "host name is unknown: no name") {
		t.Errorf("WithHostName with a failing lookup returned %v, want \"host name is unknown: no name\"", err)
	}
}
