package locks

import "testing"

func TestZnodeQueueFindsHolderAndWaiters(t *testing.T) {
	for _, c := range []struct {
		names   []string
		first   string
		waiting int
	}{
		{[]string{"_c_b-lock-0000000007", "a__lock__0000000010", "config", "x1"}, "_c_b-lock-0000000007", 1},
		{[]string{"a__READ__0000000004", "b__WRIT__0000000003", "c__READ__0000000002", "d__READ__0000000001"}, "d__READ__0000000001", 2},
		{[]string{"a__rlock__0000000002", "b__lock__0000000001"}, "b__lock__0000000001", 1},
		{[]string{"0000000000"}, "0000000000", 0},
	} {
		var q NodeQueue
		first := ""
		q.Add("zk/jobs//kept-0000000000", 0) // This znode belongs to no session.
		for _, name := range c.names {
			if q.Add("zk/jobs//"+name, 1) {
				first = name
			}
		}
		if first != c.first {
			t.Errorf("with the znodes %q, the holder is %q, want %q", c.names, first, c.first)
		}
		if waiting, ok := q.Waiting(); !ok || waiting != c.waiting {
			t.Errorf("with the znodes %q, Waiting = %d, %v, want %d, true", c.names, waiting, ok, c.waiting)
		}
	}
	for key, want := range map[string]string{
		"zk/a/b//n0000000001": "zk/a/b/",
		"zk//0000000001":      "zk/",
		"a//0000000001":       "",
		"zk/a//1":             "",
		"zk/a/0000000001":     "",
	} {
		if got, _ := ParseZnodeLockKey(key); got != want {
			t.Errorf("ParseZnodeLockKey(%q) returned the queue %q, want %q", key, got, want)
		}
	}
}
