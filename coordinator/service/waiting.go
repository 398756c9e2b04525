package service

// waiting is the one list of calls that are answered later, by what other nodes or other clients do. Each is asked at the
// end of every piece of work whether it has its answer, so that nothing else has to know of it. Unary claims and
// keep-alives are too many for that: see waits.
type waiting struct {
	list, spare []wait
}

// wait is a call that waits. look answers it if it can, and reports whether it is done with waiting. With last, look is
// not called again: the call has ended, or the node stops.
type wait struct {
	call *Call
	look func(last bool) (done bool)
}

func (w *waiting) add(c *Call, look func(last bool) (done bool)) {
	w.list = append(w.list, wait{c, look})
}

// like is how many calls of the same kind wait.
func (w *waiting) like(c *Call) (n int) {
	for _, x := range w.list {
		if x.call.Kind == c.Kind {
			n++
		}
	}
	return n
}

// look asks all calls, and forgets those that are done or have ended.
func (w *waiting) look(last bool) {
	list := w.list
	w.list, w.spare = w.spare[:0], nil // a call may wait anew
	for _, x := range list {
		last := last || x.call.Over() || x.call.abandoned()
		if !x.look(last) && !last {
			w.list = append(w.list, x)
		}
	}
	clear(list)
	w.spare = list
}
