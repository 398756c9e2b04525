// Package programs runs servers that keep their state in Conch, and kills Conch's leader under them. Patroni and Vault run as two
// servers each, on every compatible API that they support. Traefik and CoreDNS use the etcd API.
//
//	TEST_TIER=compat go test -v .
package programs
