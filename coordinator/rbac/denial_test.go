package rbac

import (
	"strings"
	"testing"
)

func TestDenialNamesResourceAndPermittedPrefix(t *testing.T) {
	held := newHeld([]Rule{
		{Locks, Acquire, Under("demo")}, {Keys, Read | Write, Under("demo")}, {Keys, Read | Write, Under("once/demo")},
		{Elections, Acquire, Exactly("a")}, {Elections, Acquire, Exactly("b")}, {Elections, Acquire, Exactly("c")},
		{Elections, Acquire, Exactly("d")},
	})
	long, grant := strings.Repeat("x", maxQuotedRunes), ": "+Remedy("me")
	for need, want := range map[Need]string{
		{Locks, Acquire, Exactly("backup")}:   `acquire the lock "backup", only locks that start with "demo/"`,
		{Locks, Observe, Everything}:          `observe all locks, only locks that start with "demo/"`,
		{Keys, Read, Beginning("once/")}:      `read all jobs, only jobs that start with "demo/"`,
		{Keys, Read, Beginning("once/demo")}:  `read jobs that start with "demo", only jobs that start with "demo/"`,
		{Keys, Write, Exactly("once/backup")}: `change the job "backup", only jobs that start with "demo/"`,
		{Keys, Read, Range{"once/a", "p"}}:    `read keys from "once/a" to "p", only keys that start with "demo/"`,
		{Locks, Break, Exactly(long + "y")}:   `break the lock "` + long + `…"` + grant,
		{Sessions, Break, Exactly("a\n")}:     `break the sessions of the identity "a\n"` + grant,
		{Cluster, Admin, Everything}:          "admin the cluster" + grant,
		{Elections, Acquire, Exactly("e")}: `acquire the election "e", only the election "a", the election "b", the election "c" ` +
			"and others (see conch auth whoami)",
	} {
		if got := held.ExplainDenial("me", need); got != "me may not "+want {
			t.Errorf("the denial of %v is %q, want %q", need, got, "me may not "+want)
		}
	}
	if got := held.ExplainDenial(Anonymous, ToAll(Locks, Observe)); !strings.HasSuffix(got, Remedy(Anonymous)) {
		t.Errorf("the denial for an anonymous client is %q, want it to say how to authenticate", got)
	}
}
