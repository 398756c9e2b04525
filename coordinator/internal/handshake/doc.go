// Package handshake runs the server side of TLS handshakes, a few at a time. When a node fails, all its clients may connect at
// once. Their handshakes must leave CPU time for Raft and for established connections, or the fleet loses its sessions.
//
// A handshake has these steps:
//
//  1. It waits for the ClientHello without a turn, so a silent or slow client keeps nobody waiting.
//  2. It waits for a turn. Standby connections come last, because their clients are being served elsewhere.
//  3. It ends if the client has left meanwhile.
//  4. It computes the key exchange and the signature, and gives up the turn before it writes or reads again.
//
// The newest handshake gets the next turn. In a long queue, the oldest clients are about to time out, so serving them first would
// spend every turn on a client that leaves before its first request.
package handshake
