// Package cluster implements the commands that operate a cluster: conch status, ui, members, cells, leader, snapshot, settings,
// hash and bench.
package cluster
