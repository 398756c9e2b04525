package jobs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
)

func TestFindZoneNameIdentifiesLocalTimeZone(t *testing.T) {
	rome, err := time.LoadLocation("Europe/Rome")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	link, named, stale := filepath.Join(dir, "link"), filepath.Join(dir, "named"), filepath.Join(dir, "stale")
	for _, err := range []error{
		os.Symlink("../usr/share/zoneinfo/Europe/Rome", link),
		os.WriteFile(named, []byte("Europe/Rome\n"), 0o600),
		os.WriteFile(stale, []byte("Africa/Lagos\n"), 0o600), // This zone equals Rome only in winter.
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		dataFile, nameFile string
		local              *time.Location
		want               string
	}{
		{link, stale, rome, "Europe/Rome"},
		{stale, named, rome, "Europe/Rome"},
		{stale, stale, time.UTC, "UTC"},
		{stale, stale, rome, ""},
		{filepath.Join(dir, "missing"), named, time.UTC, ""},
	} {
		got := findZoneName(c.dataFile, c.nameFile, c.local, clitest.Noon)
		if c.want == "" {
			if got != nil {
				t.Errorf("findZoneName(%s, %s, %v) = %v, want nil", c.dataFile, c.nameFile, c.local, got)
			}
		} else if got == nil || got.String() != c.want {
			t.Errorf("findZoneName(%s, %s, %v) = %v, want %s", c.dataFile, c.nameFile, c.local, got, c.want)
		}
	}
}
