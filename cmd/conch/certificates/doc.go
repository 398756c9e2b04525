// Package certificates builds TLS configurations from PEM files, and reloads them when the files change.
//
// A [Set] holds one certificate with its key, and the CAs that verify the other side. [Set.Reload] compares file contents
// instead of modification times, so it also notices swapped symbolic links. If the new files are invalid, or unusable while the
// old files still work, the set keeps the old files.
//
// A node with a cluster [Secret] issues its own certificate, and needs no files. A [CA] issues certificate files for nodes
// and clients.
package certificates
