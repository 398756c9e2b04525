package io.github.conchlock.conch;

import java.net.InetSocketAddress;

/**
 * One way to a node. Neither part identifies a node by itself: a name can have the addresses of several nodes, and a router at one
 * address can select the node by the name in the TLS handshake.
 */
record Route(Endpoint endpoint, InetSocketAddress address) {}
