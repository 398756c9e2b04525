package check

// checkExactlyOnce checks that the value of each request is written to its key at most once, and never if the request was rejected.
func checkExactlyOnce(h *History, r *reporter) {
	if h.AuditFrom == 0 {
		return
	}
	writers := map[string]*Operation{} // By key and value.
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Kind != Keys || o.Txn == nil {
			continue
		}
		for _, list := range [][]KeyOp{o.Txn.Then, o.Txn.Else} {
			for _, x := range list {
				if x.Action == Put {
					writers[x.Key+"\x00"+x.Value] = o
				}
			}
		}
	}
	written := map[string]uint64{} // The revision of the write, by key and value.
	for i := range h.Audit {
		c := &h.Audit[i]
		if c.Space != SpaceKeys || c.Deleted {
			continue
		}
		id := c.Record.Key + "\x00" + c.Record.Value
		o := writers[id]
		if o == nil {
			continue // The value comes from a client that is not recorded.
		}
		r.countCase(valuesWritten)
		if before := written[id]; before != 0 {
			r.failf("the value %q was written to key %q at revision %d and again at revision %d: %v",
				c.Record.Value, c.Record.Key, before, c.Revision, o)
		}
		written[id] = c.Revision
		if o.Outcome == Refused {
			r.failf("the value %q was written to key %q at revision %d, and its request was refused: %v",
				c.Record.Value, c.Record.Key, c.Revision, o)
		}
	}
}
