// Package conformance has only tests. They run against every frontend, in the frontend's wire protocol, and check what all
// frontends guarantee about logins, late writes, full cells, expiry, orderly stops and disabled APIs.
package conformance
