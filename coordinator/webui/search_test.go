package webui

import (
	"testing"

	"github.com/conch-lock/conch/sessions"
)

func TestLabelInSearchMustMatchExactly(t *testing.T) {
	var text searchText
	text.add("env=prod/db")
	text.addLabels(sessions.LabelsOf(map[string]string{"team": "Database", "cmd": "make release", "args": "-v --zone=eu-1"}))
	for search, want := range map[string]bool{
		"team=database": true, "team=data": false, "eam=database": false, "team=": true, "data": true, "team=database db": true,
		"cmd=make release": true, "cmd=make release team=database": true, "cmd=make": false, "cmd=make rel": false, "env=prod": true,
		"args=-v --zone=eu-1": true, "--zone=eu-1": true, "--zone=eu": false,
	} {
		list := List{searchTerms: Key{Search: search}.searchTerms()}
		if got := list.matches(text.String()); got != want {
			t.Errorf("the search %q matches %q: got %v, want %v", search, text.String(), got, want)
		}
	}
}
