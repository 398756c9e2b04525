package coordinator

import (
	"bytes"
	"errors"
	"testing"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestCompareAndSwapOrDeleteAppliesOnlyIfConditionHolds tests the SDK's shortcuts for transactions against a real cell.
func TestCompareAndSwapOrDeleteAppliesOnlyIfConditionHolds(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		client := node.dialSDK()
		s, err := client.NewSession(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, value := t.Context(), func(v string) []byte { return []byte(v) }
		swap := func(r sdk.Swap, err error) sdk.Swap {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		want := func(what string, r sdk.Swap, done bool, now string) {
			t.Helper()
			got := "none"
			if r.Now != nil {
				got = string(r.Now.Value)
			}
			if r.Done != done {
				t.Errorf("conditional write (case %q): Done is %t, want %t", what, r.Done, done)
			}
			if got != now {
				t.Errorf("conditional write (case %q): the result reports the current value %q, want %q", what, got, now)
			}
			if r.Revision == 0 {
				t.Errorf("conditional write (case %q): the result is %+v, want a Revision other than 0", what, r)
			}
		}
		want("an empty value is not that of an absent key",
			swap(client.CompareAndSwap(ctx, "k", sdk.IfValue(nil), value("x"))), false, "none")
		want("delete of an absent key", swap(client.CompareAndDelete(ctx, "k", sdk.IfModRevision(7))), false, "none")
		first := swap(client.CompareAndSwap(ctx, "k", sdk.IfAbsent(), value("a"), sdk.OwnedBy(s.ID())))
		want("absent", first, true, "none")
		want("absent once more", swap(s.CompareAndSwap(ctx, "k", sdk.IfAbsent(), value("b"))), false, "a")
		want("another value", swap(client.CompareAndSwap(ctx, "k", sdk.IfValue(value("b")), value("c"))), false, "a")
		second := swap(s.CompareAndSwap(ctx, "k", sdk.IfModRevision(first.Revision), value("b"), sdk.KeepSession()))
		want("revision", second, true, "none")
		kv, err := client.Get(ctx, "k")
		if err != nil {
			t.Errorf("Get after the swap failed: %v", err)
		} else {
			if !bytes.Equal(kv.Value, value("b")) {
				t.Errorf("the key has the value %q after the swap, want b", kv.Value)
			}
			if kv.Session != s.ID() {
				t.Errorf("the key belongs to session %v after the swap, want %v", kv.Session, s.ID())
			}
			if kv.ModRevision != second.Revision {
				t.Errorf("the key has revision %d after the swap, want %d", kv.ModRevision, second.Revision)
			}
		}
		want("delete at an old revision", swap(client.CompareAndDelete(ctx, "k", sdk.IfModRevision(first.Revision))), false, "b")
		want("delete of another version", swap(s.CompareAndDelete(ctx, "k", sdk.IfVersion(1))), false, "b")
		want("delete", swap(s.CompareAndDelete(ctx, "k", sdk.IfVersion(2))), true, "none")
		if _, err := client.Get(ctx, "k"); !errors.Is(err, sdk.ErrNotFound) {
			t.Errorf("Get after the delete = %v, want ErrNotFound", err)
		}
		if _, err := client.CompareAndSwap(ctx, "k", sdk.IfAbsent(), make([]byte, 1<<21)); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("CompareAndSwap with a value of 2 MiB = %v, want ErrInvalid", err)
		}
	})
}
