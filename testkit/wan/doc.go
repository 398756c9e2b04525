// Package wan emulates a wide-area network on one Linux machine, for tests and benchmarks with real TCP.
//
// Each site is a network namespace with one TUN device. This process forwards the IP packets between the devices, and applies the
// latency, bandwidth and loss of each directed [Link]. The kernel's own TCP therefore retransmits and controls congestion as it
// would between real sites. The package does not need netem, which many kernels lack.
//
// The namespace of this process is one more endpoint, [Local]. Its links are perfect unless they are changed, so a test can
// observe every site without delay.
//
// The namespaces have no names, and the devices exist only while this process has them open. A killed process leaves nothing behind.
// The package needs root, /dev/net/tun, and the programs ip and nsenter.
package wan
