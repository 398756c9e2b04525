// Package etcd tests the API of etcd that conch serve has, with etcd's own client and
// libraries. It has only tests.
package etcd
