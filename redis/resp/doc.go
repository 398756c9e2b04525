// Package resp reads the commands of Redis clients and writes replies, in the versions 2 and 3 of the protocol RESP.
//
// A command is an array of bulk strings. Inline commands, as typed into telnet, are not read.
package resp
