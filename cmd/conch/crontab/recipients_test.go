package crontab

import (
	"strings"
	"testing"
)

func TestNamedCrontabWithoutMailToMailsTheUserOfTheLine(t *testing.T) {
	for _, c := range []struct {
		source Source
		want   string
	}{
		{Source{Crontab: "shop", Text: "@daily sync"}, "root"},
		{Source{Crontab: "shop", Text: "@daily backup sync", HasUserColumn: true}, "backup"},
		{Source{Crontab: "shop", Text: "@daily unknown sync", HasUserColumn: true}, ""},
		{Source{Crontab: "shop", Text: "MAILTO=ann,bob\n@daily sync"}, "ann bob"},
		{Source{Crontab: "shop", Text: "MAILTO=\"\"\n@daily sync"}, ""},
		{Source{Crontab: "shop", Text: "PATH=/no-sendmail\n@daily sync"}, ""},
		{Source{Crontab: "shop", Text: "PATH=/no-sendmail\nMAILTO=ann\n@daily sync"}, ""},
		{Source{Text: "# conch: a\n@daily sync"}, ""},
	} {
		if got := strings.Join(ParseSource(c.source, testMachine{}).Jobs[0].Recipients(), " "); got != c.want {
			t.Errorf("the job of %+v has the recipients %q, want %q", c.source, got, c.want)
		}
	}
}
