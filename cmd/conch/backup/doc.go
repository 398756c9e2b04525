// Package backup fetches backups from a cluster, and stores them in files or object storage.
//
// A file gets its final name only after it is complete, verified and synced to disk. A [Series] never replaces a file. It
// removes only files that it could have written: backups of the same cluster and scope whose name matches the time in the
// backup. It never removes a backup from before the cluster was recreated empty: see package lineage. [Save] and [Bucket.Save] move
// such a backup aside instead of replacing it.
//
// A backup contains one cell, or it is a cluster backup, which holds the backups of all cells in one file ([AllCells]). A
// [Reader] reads both kinds.
package backup
