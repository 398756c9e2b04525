package check

// Txn is a transaction on keys. A single read, put or delete is a transaction with one operation.
type Txn struct {
	If   []Compare
	Then []KeyOp
	Else []KeyOp
}

// Target is the attribute of a key that a Compare tests.
type Target string

// These are the attributes that a Compare can test.
const (
	ValueOf   Target = "value"
	VersionOf Target = "version"
	CreateOf  Target = "create"
	ModOf     Target = "mod"
	OwnerOf   Target = "owner"
	HeldLock  Target = "held" // Tests whether Number is the token of a current holder of the lock Key.
)

// Compare is a condition on one key.
type Compare struct {
	Target Target
	Is     string // The operator: =, !=, < or >. For a lock, = means held and != means not held.
	Key    string
	Value  string
	Number uint64
}

// Action is what a KeyOp does.
type Action string

// These are the actions of a KeyOp.
const (
	Get    Action = "get"
	Put    Action = "put"
	Delete Action = "delete"
)

// KeyOp is one operation of a transaction.
type KeyOp struct {
	Action   Action
	Key, End string // A range, as in Watch. Put uses only Key.
	Value    string // The value to put.
	Owner    uint64 // For Put, the session whose end deletes the key.
	At       uint64 // For Get, the revision to read, or 0 for the current revision.
}

// Result is the response to a transaction.
type Result struct {
	Succeeded bool
	Results   []KeyResult
}

// KeyResult is the result of a KeyOp: the records that were read, sorted by key, or the number of deleted keys.
type KeyResult struct {
	Records []Record
	Deleted int
}

// inRange reports whether a key is in a range.
func inRange(key, first, end string) bool {
	if end == "" {
		return key == first
	}
	return key >= first && (end == "\x00" || key < end)
}

func (t *Txn) mayWrite() bool { return containsWrite(t.Then) || containsWrite(t.Else) }

func containsWrite(ops []KeyOp) bool {
	for i := range ops {
		if ops[i].Action != Get {
			return true
		}
	}
	return false
}

// executedOps returns the operations of the branch that the transaction executed.
func (t *Txn) executedOps(succeeded bool) []KeyOp {
	if succeeded {
		return t.Then
	}
	return t.Else
}
