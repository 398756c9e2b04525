// Package authn finds out who sent a request, and checks permissions for everything that a node serves outside package service.
//
// A client identifies itself with an access token, a JWT from a trusted issuer, or a TLS client certificate. A token or JWT
// takes precedence over a certificate. Passwords and single sign-on only serve to obtain a token. A client without a token
// or JWT is the administrator if it uses the Unix socket, or has proved the cluster secret in the TLS handshake.
//
//  1. [Authenticator.NewCaller] parses the credential once for each stream or unary call, and verifies the signature of a JWT.
//  2. [Authenticator.Principal] resolves the [Caller] against the newest permission table that this node has applied. The result
//     is cached until the table or the credential changes, or the credential expires. So a revocation takes effect on open streams.
//  3. [Authenticator.Authenticate] and [Authenticator.Check] reject a client only after this node has tried to catch up with the
//     leader, because the credential or the permission may be new.
//
// Before a cell has an administrator, a client may instead prove that it can read the node's data directory: see
// [Caller.CheckLocal].
package authn
