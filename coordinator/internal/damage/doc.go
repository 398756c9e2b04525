// Package damage finds faults in a running node's own files, which would otherwise show only at the node's next start.
//
// Every two seconds, a [Monitor] does the following:
//
//  1. It compares the data directory with the files that the node has opened or written through the monitor's file system. A file
//     must exist, and still have its length and a sample of its content. An open file must also be the same file, because the node
//     would otherwise write to a file without a name.
//  2. It rewrites and syncs the directory's lock file, so that an idle node notices a disk that hangs or rejects writes.
//
// A second goroutine notices when these steps make no progress, and asks whether the certificate files were rejected.
//
// The monitor only reports, and a report ends when its cause is gone. A damaged node keeps running and voting: the same mistake
// often reaches several nodes, and their state in memory is then the best copy. The monitor does not verify whole files. The
// checksums of the log and the snapshots do that when a file is read.
//
// A [Registry] holds the reports of the other nodes.
package damage
