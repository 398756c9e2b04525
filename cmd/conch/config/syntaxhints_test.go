package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestSyntaxErrorSuggestsCorrectedLine checks that the error for a line in another format's syntax contains the corrected
// line, and that the file parses with that correction.
func TestSyntaxErrorSuggestsCorrectedLine(t *testing.T) {
	for line, want := range map[string]string{
		`name = n1`:                                `name = "n1"`,
		`name = n1 # it's ours`:                    `name = "n1"`,
		`name: n1`:                                 `name = "n1"`,
		`NAME=n1`:                                  `name = "n1"`,
		`--name=n1`:                                `name = "n1"`,
		`CONCH_DATA_DIR=/var/lib/conch`:            `data-dir = "/var/lib/conch"`,
		`name = “n1”`:                              `name = "n1"`,
		`name = ‘n1’`:                              `name = "n1"`,
		`name = "n1`:                               `name = "n1"`,
		`name = n1"`:                               `name = "n1"`,
		`name = "n1",`:                             `name = "n1"`,
		`name = "n1";`:                             `name = "n1"`,
		"name\u00a0=\u00a0\"n1\"":                  `name = "n1"`,
		`name = [n1]`:                              `name = "n1"`,
		`name = 5`:                                 `name = "5"`,
		`data-dir = "C:\conch"`:                    `data-dir = 'C:\conch'`,
		`history-age = 30m`:                        `history-age = "30m"`,
		`history-age = 1h 30m`:                     `history-age = "1h 30m"`,
		`history-revisions = 1000;`:                `history-revisions = 1000`,
		`quota = 2GiB`:                             `quota = "2GiB"`,
		`join = True`:                              `join = true`,
		`join = yes`:                               `join = true`,
		`join = 0`:                                 `join = false`,
		`listen-client = 10.0.0.1:7654`:            `listen-client = "10.0.0.1:7654"`,
		`listen-client = 7654`:                     `listen-client = "127.0.0.1:7654"`,
		`allow-host = a.example`:                   `allow-host = "a.example"`,
		`allow-host = [a.example, "b.example"]`:    `allow-host = ["a.example", "b.example"]`,
		`initial-cluster = n1=a:1,n2=b:2`:          `initial-cluster = "n1=a:1,n2=b:2"`,
		`initial-cluster = [n1=a:1, n2=b:2]`:       `initial-cluster = ["n1=a:1", "n2=b:2"]`,
		`name = "n1", data-dir = "/var/lib/conch"`: "name = \"n1\" and data-dir = \"/var/lib/conch\"",
		`name = n1 join = True`:                    "name = \"n1\" and join = true",
	} {
		_, err := parse("conch.toml", "log-level = \"info\"\n"+line+"\nlog-format = \"text\"\n", knownKeys)
		if err == nil || !strings.HasSuffix(err.Error(), " "+want) {
			t.Errorf("parsing the line %q returned %v, want an error that ends with %q", line, err, want)
		}
		if _, err := parse("conch.toml", strings.ReplaceAll(want, " and ", "\n"), knownKeys); err != nil {
			t.Errorf("the suggested correction of %q does not parse: %v", line, err)
		}
	}
	for text, want := range map[string]string{
		"name = \n":              "line 1",
		"history-age = 30":       "write 30s for seconds",
		"history-age = soon":     "line 1",
		"{\n\"name\": \"n1\"\n}": "looks like JSON",
		"[serve]\nname = \"n1\"": "unknown section [serve]",
		"Name = \"n1\"":          `did you mean "name"`,
		"data_dir = \"/d\"":      `did you mean "data-dir"`,
		"initial-cluster = [\n\"n1=a:1\"\n\"n2=b:2\"\n]":        "line 3: expected a comma",
		"[initial-cluster]\nn1 = \"a:1\"\nlog-level = \"info\"": "put other settings above the line [initial-cluster]",
		"name = \"n1\"\nname = \"n1\"":                          "line 2",
	} {
		if _, err := parse("conch.toml", text, knownKeys); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parse(%q) returned %v, want %q in the error", text, err, want)
		}
	}
}

func TestSyntaxErrorDoesNotRepeatPrivateKey(t *testing.T) {
	_, err := parse("conch.toml", `key = '-----BEGIN PRIVATE KEY----- s3cret`, Schema{"key": "string"})
	if message := fmt.Sprint(err); !strings.Contains(message, "line 1") || strings.Contains(message, "s3cret") {
		t.Errorf("the error is %q, want it to name line 1 without the key", message)
	}
}
