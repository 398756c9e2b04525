package machine

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/conch-lock/conch/internal/record"
)

func TestEntryHeaderFlagsImpliedByFeatureLevelAreDecodedButNotEncoded(t *testing.T) {
	want := Header{
		Level: Newest, Corrects: true, rules: newestRules,
		Digests: true, ClaimLabels: true, Losses: true, LockRules: true, Summarize: true, RecordOperators: true,
	}
	encoded := (&Header{Level: Newest, Corrects: true}).Append(nil)
	got, _, err := ReadHeader(encoded)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ReadHeader = %+v, error %v, want %+v and no error", got, err, want)
	}
	if withFlags := want.Append(nil); !bytes.Equal(withFlags, encoded) {
		t.Errorf("the header with its implied flags set is encoded as %x, want %x as without them", withFlags, encoded)
	}
}

func TestApplyRejectsEntryWithUnknownSemanticsVersion(t *testing.T) {
	apply := func(level Level, rules rulesNumber) error {
		entry := (&Header{Level: 6, rules: rules}).Append(nil)
		entry[0] = byte(level)
		m := New(Limits{})
		defer m.Close()
		m.Begin()
		defer m.Commit()
		return m.Apply(1, 1, entry)
	}
	if err := apply(Newest, newestRules); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"newer rules":                     apply(Newest, newestRules+1),
		"the rules of level 7 at level 6": apply(6, lostGrantRules),
		"rules at level 5":                apply(5, firstRules),
	} {
		if !errors.Is(err, ErrLevel) || !errors.Is(err, record.ErrField) {
			t.Errorf("%s: Apply returned the error %v, want one that wraps ErrLevel and record.ErrField", name, err)
		}
	}
}
