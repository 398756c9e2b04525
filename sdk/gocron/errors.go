package conchcron

import "errors"

// These errors say why a tick did not run in this process. Test for them with errors.Is.
var (
	// ErrNotLeader means that another process is the leader, or that there is no leader.
	ErrNotLeader = errors.New("conchcron: not the leader")
	// ErrLocked means that another process is running the job.
	ErrLocked = errors.New("conchcron: the job is running in another process")
	// ErrRan means that this tick, or a later one, has already run.
	ErrRan = errors.New("conchcron: this scheduled run has already happened")
	// ErrPaused means that an operator has paused the job with conch jobs pause.
	ErrPaused = errors.New("conchcron: the job is paused")
	// ErrLost means that the leadership or lock was lost before the job started.
	ErrLost = errors.New("conchcron: lock or leadership lost before the job started")
	// ErrClosed means that the elector or locker was closed.
	ErrClosed = errors.New("conchcron: closed")
)
