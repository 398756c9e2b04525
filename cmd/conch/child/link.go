package child

import (
	"encoding/binary"
	"io"
	"net"
)

// Progress is what a process of a [Pool] has achieved.
type Progress byte

// The kinds of progress. A process that exits without Started, Busy or Unavailable has a result that another try would not change.
const (
	Waiting     Progress = 'w' // the process has joined the queue of the job's lock
	Started     Progress = 's' // the process is starting the command
	Busy        Progress = 'b' // the process exits, because another call has the job or has just had it
	Unavailable Progress = 'u' // the process exits, because an outage kept it from starting the command
)

// Report is a message from a process of a [Pool]. Both ends of a link are the same version of conch.
type Report struct {
	Progress Progress
	Holder   uint64 // with Busy: the fencing token of the other call, or 0
}

// Link is a Pool's connection to one of its processes.
type Link struct{ conn *net.UnixConn }

// Receive returns the process's next report. ok is false once the process has exited, or has called [PoolLink.End].
func (l *Link) Receive() (r Report, ok bool) {
	err := binary.Read(l.conn, binary.LittleEndian, &r)
	return r, err == nil
}

// RequestStop closes the process's [PoolLink.Stop]. The death of this process has the same effect.
func (l *Link) RequestStop() {
	_ = l.conn.CloseWrite() // The process may have exited.
}

// Close releases the connection.
func (l *Link) Close() { l.conn.Close() }

// PoolLink is a process's connection to the Pool that started it.
type PoolLink struct {
	// Stop is closed when the Pool asks the process to stop waiting.
	Stop <-chan struct{}

	reports io.Writer
	end     func()
}

// End makes [Link.Receive] return as if the process had exited. It does nothing if l is nil.
func (l *PoolLink) End() {
	if l != nil {
		l.end()
	}
}

// Send reports to the Pool. It does nothing if l is nil.
func (l *PoolLink) Send(r Report) {
	if l != nil {
		_ = binary.Write(l.reports, binary.LittleEndian, r) // If the Pool's process has died, Stop is closed.
	}
}
