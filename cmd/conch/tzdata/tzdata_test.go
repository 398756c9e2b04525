package tzdata

import (
	"syscall"
	"testing"
	"time"
)

func loadZone(t *testing.T, name string) *time.Location {
	t.Helper()
	data, err := readZone(name)
	if err != nil {
		t.Fatalf("cannot read the zone %s: %v", name, err)
	}
	zone, err := time.LoadLocationFromTZData(name, []byte(data))
	if err != nil {
		t.Fatalf("cannot parse the zone %s: %v", name, err)
	}
	return zone
}

func TestEveryEmbeddedTimeZoneLoads(t *testing.T) {
	files, err := openArchive()
	if err != nil {
		t.Fatal(err)
	}
	if len(files.File) < 590 {
		t.Errorf("the archive has %d zones, want at least 590", len(files.File))
	}
	if files.Comment != Version {
		t.Errorf("the archive has version %q, but Version is %q: run make tzdata", files.Comment, Version)
	}
	for _, f := range files.File {
		loadZone(t, f.Name)
	}
}

func TestZoneDataHasUTCOffsetsOfDecember2026(t *testing.T) {
	for name, want := range map[string]int{"America/Vancouver": 19, "America/Edmonton": 18, "Africa/Casablanca": 12, "Europe/Berlin": 11} {
		if got := time.Date(2026, 12, 15, 12, 0, 0, 0, loadZone(t, name)).UTC().Hour(); got != want {
			t.Errorf("noon in %s on 15 December 2026 is at %d:00 UTC, want %d:00", name, got, want)
		}
	}
}

func TestUnknownZoneIsRejected(t *testing.T) {
	if _, err := readZone("Europe/Atlantis"); err != syscall.ENOENT {
		t.Errorf("readZone of an unknown zone returned %v, want ENOENT", err)
	}
	for _, name := range []string{"Europe", "", ".", "../UTC", "Europe//Rome"} {
		if _, err := readZone(name); err == nil {
			t.Errorf("readZone(%q) succeeded, want an error", name)
		}
	}
}
