package main

import (
	"fmt"
	"strings"
)

const (
	generatedNotice = "Generated from api/conch.proto by make generate. Do not edit."
	messagesComment = `The fields of each message, as "NUMBER NAME TYPE". A star marks a repeated field. A map has only strings.`
	enumsComment    = "The names of each enum's values."
)

func (s *schema) python() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\"\"\"The protocol's messages, for the codec. %s\"\"\"\n\n", generatedNotice)
	fmt.Fprintf(&b, "# fmt: off\n# %s\n_MESSAGES: dict[str, str] = {\n", messagesComment)
	for _, e := range s.messageEntries() {
		fmt.Fprintf(&b, "    %q: \"%s\",\n", e.name, strings.Join(wrap(e.items, ","), "\"\n        \""))
	}
	fmt.Fprintf(&b, "}\n\n# %s\n_ENUMS: dict[str, dict[int, str]] = {\n", enumsComment)
	for _, e := range s.enumEntries() {
		fmt.Fprintf(&b, "    %q: {%s},\n", e.name, strings.Join(wrap(e.items, ", "), "\n        "))
	}
	return b.String() + "}\n# fmt: on\n"
}

func (s *schema) javaScript() string {
	var b strings.Builder
	fmt.Fprintf(&b, "// The protocol's messages, for the codec. %s\n\n", generatedNotice)
	fmt.Fprintf(&b, "/**\n * %s\n * @type {Record<string, string>}\n */\nexport const MESSAGES = {\n", messagesComment)
	for _, e := range s.messageEntries() {
		fmt.Fprintf(&b, "  %s: \"%s\",\n", e.name, strings.Join(wrap(e.items, ","), "\" +\n    \""))
	}
	fmt.Fprintf(&b, "};\n\n/**\n * %s\n * @type {Record<string, Record<number, string>>}\n */\nexport const ENUMS = {\n", enumsComment)
	for _, e := range s.enumEntries() {
		fmt.Fprintf(&b, "  %s: { %s },\n", e.name, strings.Join(wrap(e.items, ", "), "\n    "))
	}
	return b.String() + "};\n"
}
