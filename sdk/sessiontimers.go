package sdk

import (
	"container/heap"
	"time"
)

// sessionTimerHeap is a min-heap of sessions by their next timer, so that a client with 100,000 sessions finds the next
// keep-alive without scanning them all.
type sessionTimerHeap []sessionTimer

// sessionTimer is an entry of sessionTimerHeap. It copies the sort keys, because reading them through many pointers is slow.
type sessionTimer struct {
	at   time.Duration // copy of slot.nextTimerAt
	id   SessionID
	slot *timerSlot
}

// timerSlot is a session's position in sessionTimerHeap.
type timerSlot struct {
	nextTimerAt time.Duration // when the timer goroutine handles the session next
	heapIndex   int
}

func (a sessionTimerHeap) Len() int { return len(a) }
func (a sessionTimerHeap) Less(i, j int) bool {
	return a[i].at < a[j].at || (a[i].at == a[j].at && a[i].id < a[j].id)
}
func (a sessionTimerHeap) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].slot.heapIndex, a[j].slot.heapIndex = i, j
}
func (a *sessionTimerHeap) Push(x any) {
	timer := x.(sessionTimer)
	timer.slot.heapIndex = len(*a)
	*a = append(*a, timer)
}
func (a *sessionTimerHeap) Pop() any {
	old := *a
	last := old[len(old)-1].slot
	old[len(old)-1] = sessionTimer{}
	*a = old[:len(old)-1]
	return last
}

// reschedule changes the time of a session's next timer.
func (a *sessionTimerHeap) reschedule(slot *timerSlot, at time.Duration) {
	slot.nextTimerAt = at
	(*a)[slot.heapIndex].at = at
	heap.Fix(a, slot.heapIndex)
}
