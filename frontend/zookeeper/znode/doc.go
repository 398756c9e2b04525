// Package znode defines how ZooKeeper's znodes are stored as keys.
//
// The znode /a/b/c is the key zk/a/b//c. So the children of /a/b are the keys under zk/a/b//, and all its descendants are under
// zk/a/b/. The key zk/a/b// itself is the child counter of /a/b: its value is the number of children ever created, which is also
// the number of the next sequential child. The root is the key zk/.
//
// A znode's value is a header line with its metadata, followed by its data:
//
//	node created=1700000000000 acl=31:digest:ann%3Ahash;changed=1700000000500
//	the data
//
// Setting the data does not change the part before the semicolon. So a transaction can compare only that part, and does not fail
// when another client sets the data concurrently. The znode's version is derived from the key's version.
//
// A key that another API has written without a header line is a persistent znode with an open ACL.
package znode
