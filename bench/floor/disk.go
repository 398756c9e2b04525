package floor

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// payloadBytes is the size of one commit.
	payloadBytes = 256
	// fileBytes is the size of a journal file. The file is filled with zeros beforehand and then overwritten in a loop, so
	// that a write changes neither the file's length nor its block map.
	fileBytes = 16 << 20
)

// journal is a preallocated file that is written sequentially, and wraps around at the end.
type journal struct {
	file   *os.File
	offset int64
}

func createJournal(path string) (*journal, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	zeros := make([]byte, 1<<20)
	for at := int64(0); at < fileBytes && err == nil; at += int64(len(zeros)) {
		_, err = f.WriteAt(zeros, at)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &journal{file: f}, nil
}

// appendAndSync writes p, and waits until p is on disk.
func (j *journal) appendAndSync(p []byte) error {
	if j.offset+int64(len(p)) > fileBytes {
		j.offset = 0
	}
	if _, err := j.file.WriteAt(p, j.offset); err != nil {
		return err
	}
	j.offset += int64(len(p))
	if err := syscall.Fdatasync(int(j.file.Fd())); err != nil {
		return fmt.Errorf("fdatasync %s: %w", j.file.Name(), err)
	}
	return nil
}

// Fdatasync repeatedly writes and syncs 256 bytes, and returns the sorted latencies.
func Fdatasync(dir string, length time.Duration) ([]time.Duration, error) {
	j, err := createJournal(dir + "/fdatasync")
	if err != nil {
		return nil, err
	}
	defer os.Remove(j.file.Name())
	defer j.file.Close()
	return timeRepeatedly(length, func() error { return j.appendAndSync(make([]byte, payloadBytes)) })
}

// timeRepeatedly calls do for the given time after a few warm-up calls, and returns the sorted latencies.
func timeRepeatedly(length time.Duration, do func() error) ([]time.Duration, error) {
	const warmup = 100
	var times []time.Duration
	for i, begin := 0, time.Now(); ; i++ {
		if i == warmup {
			begin = time.Now()
		}
		if i > warmup && time.Since(begin) > length {
			slices.Sort(times)
			return times, nil
		}
		start := time.Now()
		if err := do(); err != nil {
			return nil, err
		}
		if i >= warmup {
			times = append(times, time.Since(start))
		}
	}
}
