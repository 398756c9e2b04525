package backup

import (
	"regexp"
	"strconv"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/bounds"
)

// A backup in a series is named conch-TIME[_NUMBER][.SCOPE].snapshot. The time is in UTC, and the number distinguishes backups of
// the same second.
var namePattern = regexp.MustCompile(`^conch-(\d{8}T\d{6}Z)(?:_\d+)?(?:\.(all-cells|cell-[a-z0-9-]+))?\.snapshot$`)

const (
	timeLayout    = "20060102T150405Z"
	allCellsScope = "all-cells"
)

// ScopeOf returns the part of a name that says what a backup contains: all-cells, cell-NAME, or nothing for `default` alone.
func ScopeOf(cell string, allCells bool) string {
	switch {
	case allCells:
		return allCellsScope
	case cell == coordinator.DefaultCell || bounds.CheckCell(cell) != nil:
		return ""
	}
	return "cell-" + cell
}

func (b Backup) scope() string { return ScopeOf(b.Cell, b.AllCells) }

// unusedName returns the first backup name that is not taken, counting up from number. The suffix is omitted for the number 1.
func unusedName(b Backup, number int, taken func(name string) bool) string {
	for ; ; number++ {
		name := "conch-" + b.Time.UTC().Format(timeLayout)
		if number > 1 {
			name += "_" + strconv.Itoa(number)
		}
		if scope := b.scope(); scope != "" {
			name += "." + scope
		}
		name += ".snapshot"
		if !taken(name) {
			return name
		}
	}
}

// parsedName holds the time and scope that are encoded in a backup's file name.
type parsedName struct {
	time  time.Time
	scope string
}

// parseName parses a base file name, and reports whether it follows the naming scheme of a series.
func parseName(name string) (parsedName, bool) {
	parts := namePattern.FindStringSubmatch(name)
	if parts == nil {
		return parsedName{}, false
	}
	at, err := time.Parse(timeLayout, parts[1])
	return parsedName{at, parts[2]}, err == nil
}
