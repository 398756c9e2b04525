package main

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/tzdata"
)

func TestReleaseRejectsTimeZoneDataOlderThanOneYear(t *testing.T) {
	packaged, err := time.Parse(time.DateOnly, tzdata.Date)
	if err != nil {
		t.Fatal(err)
	}
	if err := checkTimeZoneAge(packaged.AddDate(1, 0, -1)); err != nil {
		t.Errorf("time zone rules that are less than a year old were rejected: %v", err)
	}
	if err := checkTimeZoneAge(packaged.AddDate(1, 0, 1)); err == nil || !strings.Contains(err.Error(), "run make tzdata") {
		t.Errorf("checking time zone rules that are over a year old returned %v, want the advice to run make tzdata", err)
	}
}
