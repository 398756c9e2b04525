// Package floor measures the machine's baselines in the same run as the systems: an fdatasync, a loopback round trip, a
// bare quorum commit and a bare echo.
//
// The bare quorum commit uses three processes without a state machine or elections. The leader reads 256 bytes from each
// client's own connection. The leader writes all pending requests with one fdatasync, while it sends the requests to two
// followers, which do the same. The leader responds once its own copy and one follower's copy are on disk. Only a system
// that carries several clients' requests in one message can be faster.
//
// The bare echo is one process that responds to the same requests immediately. The echo measures the cost of the
// connections alone.
package floor
