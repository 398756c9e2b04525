package etcd

import (
	"errors"
	"testing"
)

func TestRangeLimitFollowsCurrentSpareMemory(t *testing.T) {
	for _, c := range []struct {
		name                         string
		staleMiB, actualMiB, wantMiB int
		wantMeasurements             int
	}{
		{"after a burst of writes", 60, 24, 24, 1},
		{"after a burst of writes to a node that had enough memory", 100, 40, 40, 1},
		{"after a large response", 8, 48, 48, 1},
		{"after a large response on a large node", 8, 500, 64, 1},
		{"without free memory", 8, 0, 8, 1},
		{"with plenty of memory", 500, 500, 64, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			held, measurements := 0, 0
			limit := rangeLimit{spare: c.staleMiB << 20, measure: func() int {
				measurements++
				return max(minSpareBytes, c.actualMiB<<20-held/4*3)
			}}
			var err error
			for err == nil && held <= 2*maxResponseBytes {
				held += maxPageBytes
				err = limit.add(maxPageBytes)
			}
			if got := (held - maxPageBytes) >> 20; got != c.wantMiB || !errors.Is(err, rangeTooLargeError(c.wantMiB<<20)) {
				t.Errorf("accepted %d MiB before the error %v, want a limit of %d MiB", got, err, c.wantMiB)
			}
			if measurements != c.wantMeasurements {
				t.Errorf("measured %d times, want %d", measurements, c.wantMeasurements)
			}
		})
	}
}
