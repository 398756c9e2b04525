package wire

// StandbyProtocol is the name that a client adds to the ALPN list of a TLS connection that it does not need yet. No node selects this
// protocol, so the list must also have one that a node does select, such as http/1.1.
const StandbyProtocol = "conch-standby"
