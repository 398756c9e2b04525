// Package app holds what all commands of conch share: the streams and global flags ([App]), connections to a cell, exit codes,
// and the checks of common arguments.
//
// A command declares its own [Traits], and the syntax of its flags with [NormalizeWith] and [MarkAddresses].
package app
