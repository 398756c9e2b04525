package rbac

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/record"
)

// TestOptionalFieldsRoundTripAndCorruptOnesAreRejected checks that the numbered fields of records survive encoding, both in a
// change and in a row, and that corrupt fields are rejected.
func TestOptionalFieldsRoundTripAndCorruptOnesAreRejected(t *testing.T) {
	list := []Change{
		setChange(&Role{Name: "r"}), setChange(&Grant{To: "x", Role: "r", Until: 7}),
		removeChange(&Grant{To: "y", Role: "r"}), setChange(&Grant{To: "z", Role: "r"}),
		setChange(&Issuer{Name: "a"}), setChange(&Issuer{Name: "b", Apart: true, Login: true}),
		setChange(&Quota{Of: "q/", Limits: Amounts{OpenSessions: 2}, Each: Amounts{HeldLocks: 3}}),
	}
	plain, more := AppendChanges(nil, list), AppendFields(nil, list)
	read := func(more []byte) ([]Change, error) {
		got := ReadChanges(record.NewReader(plain))
		r := record.NewReader(more)
		ReadFields(r, got)
		return got, r.Done()
	}
	got, err := read(more)
	if err != nil || !reflect.DeepEqual(got, list) {
		t.Errorf("the decoded changes are %+v, error %v, want %+v and no error", got, err, list)
	}
	for _, c := range list {
		if x, err := readItem(c.Item.Key(), string(encodeRow(c.Item))); err != nil || !reflect.DeepEqual(x, c.Item) {
			t.Errorf("the decoded row is %+v, error %v, want %+v and no error", x, err, c.Item)
		}
	}
	for want, bad := range map[string][]byte{
		"fields of change 1 of 7, behind": append(more, more...),
		"fields of a *rbac.Role":          {0, 3, 11, 1, 2},
		"fields of a *rbac.Grant":         {2, 3, 11, 1, 2},
		"fields of change 99 of 7":        {99, 3, 11, 1, 2},
		"an empty block of fields":        {1, 0},
		"field 13 is not known":           {1, 3, 13, 1, 2},
		"5 bytes wanted, 4 left":          more[:len(more)-1],
	} {
		_, err := read(bad)
		wantError(t, fmt.Sprintf("reading the fields %x", bad), err, want)
	}
}

// TestMostSpecificPerIdentityQuotaApplies checks that the most specific quota that covers an identity applies, and that a change keeps
// the limits that it does not mention.
func TestMostSpecificPerIdentityQuotaApplies(t *testing.T) {
	b := newTableWithAdmin(t)
	each := func(of string, n uint64) Change { return setChange(&Quota{Of: of, Each: Amounts{OpenSessions: n}}) }
	b.mustApply("admin", each(Everybody, 9), each("a/", 5), setChange(testQuota("b", OpenSessions, 100)),
		setChange(testQuota("c/", OpenSessions, 50)), setChange(testQuota("d/", HeldLocks, 50)))
	for identity, want := range map[string]uint64{"x": 9, "a/x": 5, "a/y/z": 5, "b": 0, "c/x": 0, "d/x": 9} {
		if got := b.table.ForEach(identity, OpenSessions); got != want {
			t.Errorf("the session limit of %s is %d, want %d", identity, got, want)
		}
	}
	if n := b.table.Quotas(); n != 3 {
		t.Errorf("Quotas = %d, want 3 quotas with shared limits", n)
	}
	b.mustApply("admin", setChange(testQuota("a/", HeldLocks, 7)))
	b.mustApply("admin", each("a/", 6))
	if q := b.table.Quota("a/"); q.Limits[HeldLocks] != 7 || q.Each[OpenSessions] != 6 {
		t.Errorf("the quota of a/ allows %d locks in total and %d sessions for each identity, want 7 and 6",
			q.Limits[HeldLocks], q.Each[OpenSessions])
	}
	if n := b.table.Quotas(); n != 4 {
		t.Errorf("Quotas = %d, want 4 quotas with shared limits", n)
	}
	wantError(t, "checking a valid quota", each("a/", 6).check(), "")
	for _, q := range []*Quota{
		{Of: "a", Each: Amounts{OpenSessions: 1}}, {Of: "a/", Each: Amounts{RequestRate: 1}}, {Of: "a/", Each: Amounts{KeyBytes: 1}},
	} {
		if err := setChange(q).check(); !strings.Contains(fmt.Sprint(err), "can be limited for each identity under a path") {
			t.Errorf("checking the quota %+v returned %v, want an error that lists the valid per-identity limits", q, err)
		}
	}
}
