package conchcron

// Dial connects tests outside of the package to the cluster that all tests use.
var Dial = dialCluster
