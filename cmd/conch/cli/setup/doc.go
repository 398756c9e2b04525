// Package setup implements conch init and conch join, which make this machine a node of a cluster with a secret.
//
// The commands have no protocol of their own. They only write settings, and the node then bootstraps or joins as any node with
// --rejoin does, over mTLS with certificates from the secret. Both commands take these steps:
//
//  1. Find this machine among the listed hosts (hosts.go).
//  2. Choose the secret, and refuse to take over a node of another cluster (secret.go).
//  3. Shake hands with the other hosts. Another secret, or another name, is an error (probe.go).
//  4. Write the secret and the settings (machine.go).
//  5. Start the packaged service and report its state (service.go), or become the node.
//
// Nothing is written before step 4, and each step can be repeated.
package setup
