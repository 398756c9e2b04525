// Package kubetest runs the commands of docs/kubernetes.md on real kubelets, while a pod holds and takes locks.
//
// The tests need root and cgroup v1, and belong to three suites:
//
//   - kubernetes: the page, placement, scraping by Prometheus, a restore from S3, a certificate of the user's own, and conch supervise.
//   - kubernetes-faults: one replica, the deletion of all pods, members without pods, the loss of a node, and the plain manifests.
//   - kubernetes-upgrades: upgrades from the previous release, and securing an open cluster.
//
// cluster.sh starts a real control plane, kube-proxy, CoreDNS with a cache of 30 s, and three kubelets with containerd, and enforces
// the restricted Pod Security Standard. The cluster has its own network, mount, PID and cgroup namespaces, and no route out. It cannot
// write the machine's sysctls, and ends with the test process. These parts are stand-ins:
//
//   - Machines: the kubelets share one kernel and one network bridge. A lost machine is a killed PID namespace.
//   - Storage: local volumes are created in advance, without a CSI driver.
//   - Images: the test packs the binaries with the released image's paths and user. An admission policy sets imagePullPolicy: Never.
//   - cert-manager: openssl issues a certificate without a subject.
//   - Prometheus: it runs without its operator.
//   - S3: MinIO.
//
// The PodMonitor and affinity are only rendered, in package deploytest.
package kubetest
