package service

// polledCalls holds the calls whose responses depend on other nodes or other clients. Each call is polled after every unit of
// work, so no other code has to notify it. Unary claims and keep-alives are too numerous to poll: see unaryWaits.
type polledCalls struct {
	list, spare []polledCall
}

// polledCall is a waiting call. poll responds to the call if it can, and reports whether the wait is over. If last is set, poll
// is not called again, because the call has ended or the node is stopping.
type polledCall struct {
	call *Call
	poll func(last bool) (done bool)
}

func (w *polledCalls) add(c *Call, look func(last bool) (done bool)) {
	w.list = append(w.list, polledCall{c, look})
}

// countSameKind returns the number of waiting calls with the same request type as c.
func (w *polledCalls) countSameKind(c *Call) (n int) {
	for _, x := range w.list {
		if x.call.Kind == c.Kind {
			n++
		}
	}
	return n
}

// pollAll polls every waiting call, and removes the calls that are done or have ended.
func (w *polledCalls) pollAll(last bool) {
	list := w.list
	w.list, w.spare = w.spare[:0], nil // a poll function may add calls to w.list
	for _, x := range list {
		last := last || x.call.IsFinished() || x.call.endIfStreamClosed()
		if !x.poll(last) && !last {
			w.list = append(w.list, x)
		}
	}
	clear(list)
	w.spare = list
}
