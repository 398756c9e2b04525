// Package rbac implements role-based access control (RBAC) and quotas for a cell.
//
// # The model
//
//  1. An identity is a path such as team-a/cron. A client authenticates with an
//     access token or a certificate; a certificate's identity begins with cert/.
//  2. A [Rule] allows verbs on a kind of resource, for one name, all names under
//     a path, or all names. Internally, names are always a [Range]. There are
//     no deny rules, so the order of rules never matters.
//  3. A [Role] is a list of rules. A [Grant] gives a role to one identity, or to
//     all identities under a path, and may narrow the role to a range of names.
//  4. A request lists the permissions that it requires as [Need]s. It is allowed
//     or denied as a whole ([Permissions.Missing]). Only listings of access control
//     records are filtered instead, to what the identity may see ([Permissions.MayRead]).
//
// # The table
//
// A [Table] holds all access control records of a cell: its mode, roles, grants, identities and credentials. A table is
// immutable: [Table.Change] returns a new table that shares the unchanged parts. Any goroutine can therefore authorize requests
// against one table while the state machine builds the next.
//
// Every change that may remove a permission is a restriction, and increments a counter. A request that was authorized before the
// newest restriction is authorized again.
//
// The package is pure: no clock, randomness, goroutines or I/O.
//
// # The path of an authorization
//
//  1. The server resolves the client's token or certificate to a principal (coordinator/internal/authn).
//  2. Each command lists the permissions that it needs (machine.Access), and package service compares them with the principal's
//     on the connection's goroutine.
//  3. The event loop authorizes the request again if permissions have shrunk meanwhile, and checks that the client owns the
//     sessions that the request uses.
//  4. Before a denial, the node catches up with the leader, because the permission may be new.
//  5. The state machine skips a command that was authorized before the latest restriction, and the node authorizes it again.
//
// A permission change is itself a command. A node that applies such a change first closes the streams and watches that are no
// longer allowed, and only then sends the events of that batch.
package rbac
