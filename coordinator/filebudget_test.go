package coordinator

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"
)

func newTestFileBudget(limit uint64) *fileBudget {
	return &fileBudget{fileLimit: func() uint64 { return limit }, wanted: Config{}.withDefaults().MaxConnections, log: zerolog.Nop()}
}

func TestConnectionLimitReservesFileDescriptorsForCells(t *testing.T) {
	for _, c := range []struct {
		limit       uint64
		cells, want int
	}{
		{0, 99, 10_256}, {256, 0, 64}, {400, 0, 100}, {1024, 0, 640}, {1024, 99, 145}, {4096, 0, 3712},
		{256, 99, minConnections}, {1 << 20, 99, 10_256}, {1 << 63, 0, 10_256},
	} {
		if got := newTestFileBudget(c.limit).start(c.cells); got != c.want {
			t.Errorf("with a limit of %d open files and %d cells, the connection limit is %d, want %d", c.limit, c.cells, got, c.want)
		}
	}
}

func TestNewCellIsRejectedWithoutFreeFileDescriptors(t *testing.T) {
	b := newTestFileBudget(512)
	limit, inUse := b.start(0), 0
	b.setConnections = func(connections int) bool {
		if connections < inUse {
			return false
		}
		limit = connections
		return true
	}
	if err := b.resize(10); err != nil || limit != 78 {
		t.Fatalf("reserving file descriptors for 10 cells left a limit of %d connections and the error %v, want 78 and no error", limit, err)
	}
	inUse = 78
	for cells, reason := range map[int]string{11: "used up by client connections", 20: "too low for another cell"} {
		err := b.resize(cells)
		if !errors.Is(err, syscall.EMFILE) || !strings.Contains(err.Error(), reason) {
			t.Errorf("reserving file descriptors for %d cells returned the error %v, want EMFILE with %q", cells, err, reason)
		}
		if limit != 78 {
			t.Errorf("after the request for %d cells, the connection limit is %d, want the unchanged 78", cells, limit)
		}
	}
	if err := b.resize(0); err != nil || limit != 128 {
		t.Errorf("reserving file descriptors for 0 cells left a limit of %d connections and the error %v, want 128 and no error", limit, err)
	}
}
