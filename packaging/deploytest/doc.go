// Package deploytest checks the alerts and the dashboard with promtool, and the chart with Helm.
//
// CI runs this package, so it must not import the large dependencies of its module, such as the Kubernetes API. The tests that need
// those dependencies are in the parent package, and run in the release check.
package deploytest
