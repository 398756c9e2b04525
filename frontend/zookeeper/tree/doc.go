// Package tree computes the effect of ZooKeeper operations from keys that were read at one revision. It does no I/O.
//
//  1. [Wants] lists the key ranges that the operations need to read.
//  2. A [View] is built from the responses for these ranges.
//  3. A [Draft] applies writes to a view, or rejects them with ZooKeeper's error code.
//  4. [Draft.Txn] returns one transaction with all changes. It compares only what the results depend on, so clients that create
//     children of one parent, or set the data of one znode, do not conflict.
//  5. If a comparison fails, the caller starts again.
package tree

import "strconv"

// Code is the result code of an operation, with ZooKeeper's numbers.
type Code int32

// The result codes that Conch returns.
const (
	OK                      Code = 0
	NotTried                Code = -2 // an earlier operation of the multi failed
	MarshallingError        Code = -5
	Unimplemented           Code = -6
	BadArguments            Code = -8
	NoNode                  Code = -101
	NoAuth                  Code = -102
	BadVersion              Code = -103
	NoChildrenForEphemerals Code = -108
	NodeExists              Code = -110
	NotEmpty                Code = -111
	SessionExpired          Code = -112
	InvalidACL              Code = -114
	AuthFailed              Code = -115
	NoWatcher               Code = -121
	QuotaExceeded           Code = -125
)

// Error lets a code be returned as an error.
func (c Code) Error() string { return "ZooKeeper error " + strconv.Itoa(int(c)) }
