// Package testnet runs the tests of in-process clusters in virtual time, on an in-memory network.
//
// A test wraps its body in [Run], and opens connections only with [Listen], [Dial], [Dialer] and [HTTPClient]. Outside Run, these
// functions use real sockets, so that one test helper serves both kinds of tests.
//
// Virtual time advances only while all goroutines of the test wait for a timer, a channel or the in-memory network. A test must
// therefore stay outside Run if the test
//   - needs a real socket, for example to create the first administrator,
//   - measures how long work takes,
//   - sends requests without a pause until a timer fires, or
//   - makes a goroutine wait for a mutex whose holder waits for a timer.
//
// Virtual time also hides stalls, which expose real bugs. The suite real-time therefore runs the same tests in real time, on real sockets.
package testnet
