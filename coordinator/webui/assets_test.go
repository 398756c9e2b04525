package webui

import "testing"

func TestBlankCommentsKeepsCodeAndLineNumbers(t *testing.T) {
	for script, want := range map[string]string{
		"// a /* b\nf(); /* c */":            "\nf(); /* c */",
		"/**\n * a\n */\nf();\n/* b */":      "\n\n\nf();\n",
		"  /** @type {T} */ (x).f();":        " (x).f();",
		"{\n  f(/** @type {T} */ (x)); // d": "{\nf((x));",
		"f('https://a/*');\ng('*/5 *');":     "f('https://a/*');\ng('*/5 *');",
	} {
		if got := string(blankComments([]byte(script))); got != want {
			t.Errorf("%q became %q, want %q", script, got, want)
		}
	}
}
