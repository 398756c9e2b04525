package memdisk

// OpKind is a kind of operation on a [Disk].
type OpKind uint8

// The kinds of operation. A value is never reused.
const (
	OpCreate OpKind = iota + 1
	OpOpen
	OpRename
	OpRemove
	OpList
	OpMkdir
	OpSyncDir
	OpLock
	OpRead
	OpWrite
	OpSync
)

var opNames = [...]string{
	OpCreate: "create", OpOpen: "open", OpRename: "rename", OpRemove: "remove", OpList: "list",
	OpMkdir: "mkdir", OpSyncDir: "syncdir", OpLock: "lock", OpRead: "read", OpWrite: "write",
	OpSync: "sync",
}

// String returns the kind's name.
func (k OpKind) String() string {
	if int(k) < len(opNames) && opNames[k] != "" {
		return opNames[k]
	}
	return "unknown"
}

// Op is an operation that is about to happen on a [Disk]. Close and Size do not count as operations, because neither can
// lose data.
type Op struct {
	Seq    uint64 // the operation's number on this Disk, from 1
	Kind   OpKind
	Name   string // the file or directory; for a rename, the old name
	To     string // for a rename, the new name
	Offset int64  // for a read or write
	Length int    // for a read or write, in bytes
}
