// Package kubetest runs the commands of docs/kubernetes.md on real kubelets, while a pod holds and takes locks.
//
// cluster.sh starts the cluster. docs/development/testing.md says what the tests need, and which parts are stand-ins.
package kubetest
