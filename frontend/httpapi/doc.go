// Package httpapi serves locks, elections, sessions and keys under short HTTP routes on the client port, for shell scripts and for
// languages without a Conch client.
//
// Each route is a row of the table in routes.go, which maps a path to a request of package api. The request's fields are the
// route's parameters, so the protobuf definitions also document them. Responses are the JSON form of the protobuf messages, with
// text in place of base64.
//
// A POST on a lock, an election or /sessions opens a session that lives as long as the connection (hold.go). A GET never changes
// anything.
package httpapi
