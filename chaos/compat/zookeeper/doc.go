// Package zookeeper runs ZooKeeper's clients, their own tests and programs built on them against conch serve:
//
//	go test .                              the CI tier, which needs only Go
//	TEST_TIER=full go test -timeout 40m -v .  all tests, with a line for each third-party test
//
// TestResponsesToRandomRequestsMatchZooKeeper compares Conch with a real ZooKeeper. The flags -zookeeper.seed and -zookeeper.seeds
// choose its seeds.
//
// A test that needs a program which is missing says so and is skipped; REQUIRE_ZOOKEEPER=1 makes that a failure.
// Debian has the programs in zookeeper, zookeeper-bin, libcurator-recipes-java, default-jdk-headless, python3-kazoo,
// python3-pytest, python3-objgraph and npm. Solr is apache-solr of conda-forge: it must be on
// PATH, and SOLR_JAVA_HOME must name a Java 21.
package zookeeper
