// Package tree decides what ZooKeeper's operations do, from records that were read at one revision. It does no I/O.
//
//  1. [Wants] lists what operations look at, as ranges of keys.
//  2. A [View] is made of the answers to these ranges.
//  3. A [Draft] carries out writes on a view, or refuses them with ZooKeeper's code.
//  4. [Draft.Txn] is one transaction with all their changes. It compares what the decisions rest on, and nothing else:
//     clients that create children of one parent, or set the data of one node, do not make each other fail.
//  5. If the compares fail, the caller begins again.
package tree

import "strconv"

// Code is the outcome of an operation, with ZooKeeper's numbers.
type Code int32

// The codes that Conch gives.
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
