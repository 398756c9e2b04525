// Package resp reads the commands of Redis clients and writes replies, in the versions 2 and 3 of the protocol RESP.
//
// A command is an array of bulk strings, or an inline command: a line of words, as health checks send it.
package resp
