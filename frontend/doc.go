// Package frontend has the code that the compatible APIs and the HTTP API share:
//
//   - [Client] sends requests to a cell for a client of another protocol, and [DoWith] retries them.
//   - [Client.Authenticate] exchanges a name and a password for an access token.
//   - [LeaderWatcher] tells when clients should move to another node.
//   - [Lifecycle] stops a frontend.
//
// Each frontend keeps its own table of error codes. Package conformance tests what all frontends guarantee.
//
// # The path of a request
//
//  1. Package clientport routes a connection by its first bytes: HTTP/2 to the gRPC server, HTTP/1.1 to the HTTP server, and
//     ZooKeeper and Redis to their frontends.
//  2. The frontend translates the call into a native request.
//  3. coordinator.Local submits the request like any other. If the client disconnects while the node is stalled, a write that
//     has not been proposed is dropped.
//  4. The frontend translates the response or the error into its protocol.
//
// A program links only the frontends that it lists in its coordinator.Config.
package frontend
