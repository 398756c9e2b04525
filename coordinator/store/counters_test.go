package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// applyTxn applies a transaction in a new revision.
func applyTxn(s *Store, txn Txn) (TxnResult, error) {
	tx := s.Begin()
	defer tx.Commit()
	tx.BeginRevision(1)
	defer tx.EndRevision()
	return tx.Txn(txn)
}

func numberedPut(key string) Op { return Op{Put: &PutOp{Key: key, Counter: "n", Numbered: true}} }

func TestSequentialKeyPutAppendsCounterValueToKey(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	nested := &Txn{
		Compares: []Compare{{Target: TargetVersion, Key: "n", Number: 1}},
		Success:  []Op{numberedPut("never")},
		Failure:  []Op{numberedPut("q/b")},
	}
	r, err := applyTxn(s, Txn{Success: []Op{
		numberedPut("q/a"), {Put: &PutOp{Key: "plain", Counter: "n"}}, {Txn: nested}, numberedPut("q/a"),
		{Range: &Query{Key: "q/", End: "q0"}},
	}})
	if err != nil || len(r.Results) != 5 {
		t.Fatalf("Txn = %+v, error %v, want 5 results and no error", r, err)
	}
	got := []string{r.Results[0].Put.Key, r.Results[1].Put.Key, r.Results[2].Txn.Results[0].Put.Key, r.Results[3].Put.Key}
	want := []string{"q/a0000000000", "", "q/b0000000002", "q/a0000000003"}
	if !slices.Equal(got, want) {
		t.Errorf("the puts returned the keys %q, want %q", got, want)
	}
	if r.Results[2].Txn.Succeeded {
		t.Error("the nested comparison of the counter succeeded, want it to see the state before the transaction")
	}
	if n := r.Results[4].Range.Count; n != 3 {
		t.Errorf("the range counts %d numbered keys, want 3", n)
	}
	if n, _ := s.Get(Keys, "n"); n.Value != "4" || n.Version != 1 {
		t.Errorf("the counter is %+v, want the value 4 and version 1", n)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

func TestInvalidSequentialKeyPutsAreRejectedWithoutEffect(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	put := func(key, value string) Op { return Op{Put: &PutOp{Key: key, Value: []byte(value)}} }
	_, err := applyTxn(s, Txn{
		Success: []Op{put("n", "7"), put("taken0000000007", ""), put("text", "seven"), put("last", "18446744073709551615")},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Limit("small/", Usage{Keys: 1})
	s.Count("small/", 10)
	for name, c := range map[string]struct {
		ops  []Op
		want error
	}{
		"the key exists":         {[]Op{numberedPut("taken")}, ErrDuplicateKey},
		"the key is put too":     {[]Op{numberedPut("q"), put("q0000000007", "")}, ErrDuplicateKey},
		"the key is deleted":     {[]Op{numberedPut("q"), {Delete: &DeleteOp{Key: "q0", End: "r"}}}, ErrDuplicateKey},
		"the counter is put":     {[]Op{numberedPut("q"), {Txn: &Txn{Success: []Op{put("n", "")}}}}, ErrDuplicateKey},
		"the counter is deleted": {[]Op{numberedPut("q"), {Delete: &DeleteOp{Key: "n"}}}, ErrDuplicateKey},
		"no counter":             {[]Op{{Put: &PutOp{Key: "q", Numbered: true}}}, ErrInvalidOp},
		"no number":              {[]Op{{Put: &PutOp{Key: "q", Counter: "text"}}}, ErrInvalidOp},
		"the last number":        {[]Op{{Put: &PutOp{Key: "q", Counter: "last"}}}, ErrInvalidOp},
		"nothing to keep":        {[]Op{{Put: &PutOp{Key: "q", Counter: "n", Numbered: true, KeepValue: true}}}, ErrInvalidOp},
		"no room for the number": {[]Op{numberedPut(string(make([]byte, MaxKey-5)))}, ErrKeyLimit},
		"a quota of keys":        {[]Op{numberedPut("small/"), numberedPut("small/")}, ErrPathKeys},
		"a quota of the counter": {[]Op{{Put: &PutOp{Key: "small/a", Counter: "small/n"}}}, ErrPathKeys},
	} {
		before := s.Revision()
		if _, err := applyTxn(s, Txn{Success: c.ops}); !errors.Is(err, c.want) || s.Revision() != before {
			t.Errorf("%s: Txn returned the error %v at revision %d, want %q at the unchanged revision %d",
				name, err, s.Revision(), c.want, before)
		}
	}
}

func TestTxnWithLargeFlagHasAHigherOperationLimit(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	ops := slices.Repeat([]Op{numberedPut("q")}, MaxLargeOps)
	for _, txn := range []Txn{{Success: ops[:MaxOps+1]}, {Success: ops, Failure: ops[:1], Large: true}} {
		if _, err := applyTxn(s, txn); !errors.Is(err, ErrTooManyOps) {
			t.Errorf("Txn with %d+%d operations and Large = %v returned %v, want ErrTooManyOps",
				len(txn.Success), len(txn.Failure), txn.Large, err)
		}
	}
	if _, err := applyTxn(s, Txn{Success: ops, Large: true}); err != nil || s.Len(Keys) != MaxLargeOps+1 {
		t.Errorf("the largest transaction left %d keys, error %v, want %d keys and no error", s.Len(Keys), err, MaxLargeOps+1)
	}
}

// TestCachedKeyCountsStayCorrectDuringWrites checks that a count is correct while keys are added and deleted between its steps, and
// that subsequent counts visit no keys.
func TestCachedKeyCountsStayCorrectDuringWrites(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	random := rand.New(rand.NewPCG(1, 2))
	change := func() {
		key := fmt.Sprintf("%s%d", []string{"d/", "d/", "d/e/", "d"}[random.IntN(4)], random.IntN(300))
		op := Op{Put: &PutOp{Key: key}}
		if random.IntN(3) == 0 {
			op = Op{Delete: &DeleteOp{Key: key}}
		}
		if _, err := applyTxn(s, Txn{Success: []Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2000 {
		change()
	}
	for i := range 100 {
		prefix := []string{"d/", "d/e/"}[i%2]
		q := Query{Key: prefix, End: PrefixEnd(prefix), CountOnly: true, Revision: s.Revision() - random.Uint64N(30)}
		want, _ := s.Range(q)
		r, err := s.Read(q)
		for done := false; !done && err == nil; done, err = r.Step(10) {
			change()
		}
		if err != nil {
			t.Fatalf("count query %d of the prefix %q failed: %v", i, prefix, err)
		}
		if r.Result().Count != want.Count {
			t.Fatalf("count query %d of the prefix %q found %d keys, want %d", i, prefix, r.Result().Count, want.Count)
		}
		if (r.visited > 0) != (i < 2) {
			t.Fatalf("count query %d of the prefix %q visited %d keys, want %s", i, prefix, r.visited,
				map[bool]string{true: "at least one: nothing is cached yet", false: "none: the count is cached"}[i < 2])
		}
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
	// A transaction in the log counts keys by visiting them, so the work of a writing transaction must include those
	// visits.
	r := s.ReadTxn(&Txn{Success: []Op{{Put: &PutOp{Key: "k"}}, {Range: &Query{Key: "d/", End: "d0", CountOnly: true}}}})
	if done, err := r.Step(MaxWork); !done || err != nil {
		t.Errorf("Step(MaxWork) returned done = %t, error %v, want true and no error", done, err)
	}
	if r.Work() < minCachedCount {
		t.Errorf("a writing transaction with a count query has Work() = %d, want at least %d for the visited keys",
			r.Work(), minCachedCount)
	}
}
