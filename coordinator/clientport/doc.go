// Package clientport implements the port that clients connect to. It limits the number of connections, the duration of a write,
// and the memory used by messages that are still arriving.
//
// A [Listener] handles each connection in these steps:
//
//  1. It accepts the connection, and runs the TLS handshake if TLS is configured. Only a few handshakes compute at a time.
//  2. It detects the protocol from the first bytes: DRPC, HTTP/1.1, HTTP/2, or a frontend's protocol.
//  3. It passes the connection to the server for that protocol.
//  4. That server authenticates a request, and then asks for a connection slot with [Conn.AcquireSlot].
//
// At the connection limit, standbys and idle connections are evicted first; see connLimiter. At the memory limit, the connection whose
// last large message is the oldest is closed; see inboundBudget. A node that needs memory calls [Listener.EvictIdle].
package clientport
