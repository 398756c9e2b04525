// Package health defines when a cluster is healthy. It is a pure function of two responses of the default cell, its status and its list
// of cells, so that servers, the Go client and the simulation all use the same definition.
//
// A cluster is healthy if all of the following hold:
//
//  1. Every cell has a leader.
//  2. Every node that a cell is assigned to has a replica that votes and has caught up, and the cell has no other voters.
//  3. Every node that should vote in the default cell does.
//  4. All nodes enable the same frontends for the same cells, and these cells exist.
//  5. If every voter of the default cell has a zone, so has every node that hosts a cell. If these voters are in three or more
//     zones, every cell of three or more voters keeps its quorum without any one zone.
//  6. The voters of each cell hear each other.
//
// Every cell of a healthy cluster survives the loss of as many nodes as its size allows.
//
// A replica counts only if its node described it in the survey behind the list of cells. That survey starts after the request, so a
// report from before a node stopped or lost its disk never counts. The result says nothing about failures after the survey.
//
// [Evaluate] builds a [Report]. [Report.Problems] lists the violations, and [Report.Replication] describes the replicas of one node.
// [Evidence.Stop] decides from the reports of several nodes whether a node can be stopped.
package health
