// Package programs runs Patroni and Vault, two servers each, on every compatible API that they support, and kills
// Conch's leader under them. Its tests belong to the full tier:
//
//	TEST_TIER=full go test -timeout 20m -v .
//
// A test is skipped if its program is not installed. Debian has patroni, postgresql, python3-etcd, python3-kazoo and
// python3-consul; conda-forge has vault.
package programs
