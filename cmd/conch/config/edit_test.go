package config

import (
	"strings"
	"testing"
)

func TestEditChangesOnlyTheLinesOfChangedSettings(t *testing.T) {
	settings := []Setting{{KeyName, "n2"}, {KeyJoin, true}}
	for before, want := range map[string]string{
		"":                           "name = \"n2\"\njoin = true\n",
		"# name = \"n1\"\nquota = 5": "# name = \"n1\"\nquota = 5\nname = \"n2\"\njoin = true\n",
		" 'name'='n1'\r\njoin = \"true\" # kept\r\n": "name = \"n2\"\r\njoin = \"true\" # kept\r\n",
	} {
		if got, err := Edit("conch.toml", before, knownKeys, settings); err != nil || got != want {
			t.Errorf("Edit(%q) returned %q and %v, want %q", before, got, err, want)
		}
	}
}

func TestEditRejectsSettingOnSeveralLines(t *testing.T) {
	_, err := Edit("conch.toml", "initial-cluster = [\n\"n1=h:1\",\n]\n", knownKeys, []Setting{{KeyInitialCluster, "n1=h:2"}})
	if err == nil || !strings.Contains(err.Error(), "initial-cluster on a single line") {
		t.Errorf("Edit returned %v, want an error that names the setting and the remedy", err)
	}
}
