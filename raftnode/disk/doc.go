// Package disk is the file system interface of the write-ahead log and the snapshots: a few operations, each with a stated
// durability.
//
// [OS] is the real file system. Tests and the simulation substitute testkit/memdisk, which can lose unsynced data, and
// which has the conformance tests for both.
//
// Durability:
//
//  1. The bytes written to a file, and its size, are durable once [File.Sync] or [WriteSync] has returned nil.
//  2. The name of a created, renamed or removed file is durable once [FS.SyncDir] of its directory has returned nil. Syncing the
//     file does not make its name durable.
//  3. A directory is durable once [FS.MkdirAll] has returned nil.
//
// After a failed Sync, nothing is known about the bytes written since the previous Sync. The kernel may have dropped them and
// marked their pages clean, so a second Sync that succeeds proves nothing. Callers must stop using the file.
package disk
