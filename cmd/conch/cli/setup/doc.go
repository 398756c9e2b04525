// Package setup implements conch init and conch join, which make this machine a node of a cluster with a secret.
//
// The commands only write settings, and the node then bootstraps or joins as any node with --rejoin does, over mTLS with
// certificates from the secret. Both commands take these steps:
//
//  1. Find this machine among the listed hosts (hosts.go).
//  2. Choose the secret, and refuse to take over a node of another cluster (secret.go).
//  3. Ask the other hosts for their cluster's name and members (probe.go). Refuse a list that would replace a running member, or
//     found a second cluster (members.go).
//  4. Write the secret and the settings, but keep those that the operator has changed (machine.go, settings.go).
//  5. Start the packaged service and report its state (service.go), or become the node.
//
// Nothing is written before step 4, and each step can be repeated.
package setup
