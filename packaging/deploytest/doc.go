// Package deploytest checks the alerts and the dashboard with promtool, and the chart with Helm.
//
// The tests that need the large dependencies of this module, such as the Kubernetes API, are in the parent package.
package deploytest
