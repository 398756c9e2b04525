package disk

import "time"

// Timed is a file system that reports how long each sync of a file took.
type Timed struct {
	FS
	// Synced is called after every Sync of a file, with its duration.
	Synced func(name string, took time.Duration)
}

// Create implements [FS].
func (t Timed) Create(name string) (File, error) { return t.wrap(name)(t.FS.Create(name)) }

// Open implements [FS].
func (t Timed) Open(name string) (File, error) { return t.wrap(name)(t.FS.Open(name)) }

func (t Timed) wrap(name string) func(File, error) (File, error) {
	return func(f File, err error) (File, error) {
		if err != nil {
			return nil, err
		}
		return &timedFile{f, name, t.Synced}, nil // a pointer, because callers compare files with ==
	}
}

type timedFile struct {
	File
	name   string
	synced func(string, time.Duration)
}

func (f *timedFile) Sync() error {
	defer f.reportDuration(time.Now())
	return f.File.Sync()
}

// WriteSync implements [SyncWriter].
func (f *timedFile) WriteSync(p []byte, off int64) error {
	defer f.reportDuration(time.Now())
	return WriteSync(f.File, p, off)
}

// DisableCopyOnWrite passes the request on to a file that supports it.
func (f *timedFile) DisableCopyOnWrite() {
	if file, ok := f.File.(interface{ DisableCopyOnWrite() }); ok {
		file.DisableCopyOnWrite()
	}
}

func (f *timedFile) reportDuration(began time.Time) { f.synced(f.name, time.Since(began)) }
