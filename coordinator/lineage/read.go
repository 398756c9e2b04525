package lineage

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"strings"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode/snapshot"
)

// FromHeader returns the lineage in the header of a backup. Backups of versions up to 1.1.0 have none: see [FromState].
func FromHeader(backup *snapshot.Reader) (l Lineage, found bool) {
	var header struct{ *Lineage }
	if json.Unmarshal(backup.Meta().Conf, &header) != nil || header.Lineage == nil {
		return Lineage{}, false
	}
	return *header.Lineage, true
}

// The encoding of the state in the backups of versions up to 1.1.0.
const (
	stateMagic = "conch store 1\n"
	// stateHeaderNumbers counts the numbers between stateMagic and the length of the open history chunk.
	stateHeaderNumbers = 4
	metaRowPrefix      = "rm"
	auditRowPrefix     = "ru"
	// metaNumbers counts the numbers between the feature level and the incarnation ID in the metadata row.
	metaNumbers               = 10
	firstLevelWithIncarnation = 3
	// maxFieldBytes is how much of a key or value is kept. The wanted numbers are at the start of their rows.
	maxFieldBytes = 256
)

// FromState finds the lineage in the state of a backup that has none in its header. It reads most of the backup, but needs little
// memory. Content that is not the state of a cell has the zero Lineage.
func FromState(backup io.Reader) (l Lineage, err error) {
	s := &stateScanner{in: bufio.NewReader(backup)}
	if s.readField(uint64(len(stateMagic))) != stateMagic {
		if errors.Is(s.err, io.EOF) {
			return l, nil
		}
		return l, s.err
	}
	for range stateHeaderNumbers {
		s.readNumber()
	}
	s.readField(s.readNumber())
	for l.OldestEventMillis == 0 { // the rows are sorted, so the metadata precedes the audit log
		keyBytes := s.readNumber()
		if keyBytes == 0 {
			break
		}
		valueBytes := s.readNumber()
		key := s.readField(keyBytes)
		value := s.readField(valueBytes)
		switch {
		case strings.HasPrefix(key, metaRowPrefix):
			l.Incarnation = readIncarnation(record.NewReader([]byte(value)))
		case strings.HasPrefix(key, auditRowPrefix):
			l.OldestEventMillis = record.NewReader([]byte(value)).Int()
		}
	}
	return l, s.err
}

func readIncarnation(metaRow *record.Reader) uint64 {
	if metaRow.Byte() < firstLevelWithIncarnation {
		return 0
	}
	for range metaNumbers {
		metaRow.Uint()
	}
	return metaRow.Uint()
}

// stateScanner reads the numbers and byte strings of a state. After the first error, it returns zero values.
type stateScanner struct {
	in  *bufio.Reader
	err error
}

func (s *stateScanner) readNumber() (n uint64) {
	if s.err == nil {
		n, s.err = binary.ReadUvarint(s.in)
	}
	if s.err != nil {
		return 0
	}
	return n
}

// readField consumes length bytes, and returns at most the first maxFieldBytes.
func (s *stateScanner) readField(length uint64) string {
	if s.err != nil {
		return ""
	}
	start, _ := s.in.Peek(int(min(length, maxFieldBytes))) // Discard returns the same error
	field := string(start)
	_, s.err = s.in.Discard(int(min(length, math.MaxInt32)))
	return field
}
