// Package znode says how a node of ZooKeeper is kept in keys.
//
// The node /a/b/c is the key zk/a/b//c. So the children of /a/b are the keys under zk/a/b//, and all nodes below it
// are those under zk/a/b/. The key zk/a/b// itself is the counter of /a/b: its value is how many children were ever
// created, which is the number of the next sequential one. The root is the key zk/.
//
// The value of a node's key is a line that describes the node, and then its data:
//
//	node created=1700000000000 acl=31:digest:ann%3Ahash;changed=1700000000500
//	the data
//
// A new value of the data leaves the part before the semicolon as it is. So a transaction can compare that part, and
// need not fail because another client has set the data meanwhile. The version of the node follows that of its key.
//
// A key that another API has written without such a line is a persistent node that all clients may use.
package znode
