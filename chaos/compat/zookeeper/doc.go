// Package zookeeper runs ZooKeeper's clients, their own tests and programs built on them against conch serve:
//
//	go test .                           the tests that need only Go
//	TEST_TIER=compat go test .          also the other clients, and comparisons with ZooKeeper
//	TEST_TIER=third-party go test -v .  the suites of zk and kazoo, with a line for each test
//
// TestResponsesToRandomRequestsMatchZooKeeper compares Conch with a real ZooKeeper. The flags -zookeeper.seed and -zookeeper.seeds
// choose its seeds.
//
// make compat-clients installs the Node client. Solr needs Java 21 or newer: the test uses SOLR_JAVA_HOME, or else the JDK that
// conda-forge installs with Solr.
package zookeeper
