// Package clientport is the port that clients connect to. It accepts connections, detects
// whether they use DRPC, HTTP/1.1, HTTP/2 or the protocol of a front, and limits their number, the time of a write, and the
// memory of messages that are still arriving.
//
// At the limit of connections, those make room that nothing is done on: see places. At the limit of
// memory, it is the one whose last large message was the longest ago.
package clientport
