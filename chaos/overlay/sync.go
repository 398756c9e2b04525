package overlay

// SyncVariable names the environment variable with the path of a trigger file. If the file exists, the next sync of the Raft log fails
// and the file is removed.
const SyncVariable = "CONCH_CHAOS_SYNC"

// FailingSync returns the changes that make one sync of the Raft log fail on request. Later syncs succeed, as on a disk that has lost
// a write. The node must stop, because the kernel reports such an error only once and does not retry the write.
func FailingSync() Source {
	return Source{Module: map[string]File{
		"raftnode/disk/osfile.go": {Replacements: []Replacement{{
			From: "	if err := f.raw.Control(f.sync); err != nil {\n",
			To:   "	if chaosFails(f.Name()) {\n		return chaosError(f.Name())\n	}\n	if err := f.raw.Control(f.sync); err != nil {\n",
		}, { // The data that did not reach the disk stays in the page cache.
			From: "	if done, err := f.direct.write(f, p, off); done || err != nil {\n",
			To:   "	if chaosFails(f.Name()) {\n		_, _ = f.WriteAt(p, off)\n		return chaosError(f.Name())\n	}\n	if done, err := f.direct.write(f, p, off); done || err != nil {\n",
		}}, Append: `
func chaosError(name string) error {
	return &fs.PathError{Op: "sync", Path: name, Err: syscall.EIO}
}

var chaosTrigger = os.Getenv("` + SyncVariable + `")

// chaosFails reports whether this sync must fail, and consumes the trigger file.
func chaosFails(name string) bool {
	return chaosTrigger != "" && len(name) > 4 && name[len(name)-4:] == ".wal" && os.Remove(chaosTrigger) == nil
}
`},
	}}
}
