package report

import (
	"strings"
	"testing"
)

func TestTableAlignsWideAndCombiningCharacters(t *testing.T) {
	table := newTable("", []string{"NAME", "TOKEN"})
	for _, name := range []string{"job", "請求書", "🔒", "cafe\u0301"} {
		table.add([]string{name, "1"})
	}
	var got strings.Builder
	if err := table.write(&got); err != nil {
		t.Fatal(err)
	}
	want := "NAME    TOKEN\n" +
		"job     1\n" +
		"請求書  1\n" +
		"🔒      1\n" +
		"cafe\u0301    1\n"
	if got.String() != want {
		t.Errorf("the table is\n%swant\n%s", got.String(), want)
	}
}
