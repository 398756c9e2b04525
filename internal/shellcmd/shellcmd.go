// Package shellcmd formats the commands that messages suggest, so that they are safe to paste into a POSIX shell. Any tenant can
// choose the name of a lock or job, and an operator may paste the command that contains it.
//
// The package is pure, and imports no other Conch package. The web UI has its own version in coordinator/webui/files/shell.js.
package shellcmd

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Format returns the command line of a template, in which each %s stands for the next value. Each value reaches the command as
// one unchanged argument.
//
// The template joins a flag and its value with "=", which is printed as a space. If a positional value starts with a dash, the
// flags come first, followed by "--" and the positional arguments:
//
//	Format("conch cells move %s --on=NODES", "a")     // conch cells move a --on NODES
//	Format("conch cells move %s --on=NODES", "-a;b")  // conch cells move --on NODES -- '-a;b'
func Format(template string, values ...string) string {
	var inOrder, options, positional []string
	needsSeparator := false
	for word := range strings.FieldsSeq(template) {
		isFlag := strings.HasPrefix(word, "-")
		if isFlag {
			word = strings.Replace(word, "=", " ", 1)
		}
		hasValue := strings.HasSuffix(word, "%s") && len(values) > 0
		if hasValue {
			needsSeparator = needsSeparator || (!isFlag && strings.HasPrefix(values[0], "-"))
			word = strings.TrimSuffix(word, "%s") + Quote(values[0])
			values = values[1:]
		}
		inOrder = append(inOrder, word)
		if !isFlag && (hasValue || len(positional) > 0) {
			positional = append(positional, word)
		} else {
			options = append(options, word)
		}
	}
	if needsSeparator {
		return strings.Join(slices.Concat(options, []string{"--"}, positional), " ")
	}
	return strings.Join(inOrder, " ")
}

// InCell adds --cell to a conch command, unless the cell is the default cell. Without the flag, the command would act on an object of
// the same name in another cell.
func InCell(cell, command string) string {
	if cell == "" || cell == "default" {
		return command
	}
	program, args, _ := strings.Cut(command, " ")
	return program + " --cell " + Quote(cell) + " " + args
}

// Quote returns s as one word of a shell. An ordinary name, path or address is unchanged. A word with invisible characters has
// the form $'…', which a shell without that syntax reads as other harmless text.
//
// No backslash ever protects a quote, so the word stays safe if the output of a message doubles its backslashes.
func Quote(s string) string {
	switch {
	case strings.ContainsFunc(s, isInvisible):
		return quoteWithEscapes(s)
	case s == "" || s[0] == '=' || strings.ContainsFunc(s, isSpecial): // zsh expands a leading "="
		return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'"
	}
	return s
}

// quoteWithEscapes writes invisible characters, quotes and backslashes as octal bytes, which do not depend on the locale.
func quoteWithEscapes(s string) string {
	out := []byte("$'")
	for len(s) > 0 {
		c, size := utf8.DecodeRuneInString(s)
		for _, b := range []byte(s[:size]) {
			if isInvisible(c) || c == '\'' || c == '\\' {
				out = fmt.Appendf(out, `\%03o`, b)
			} else {
				out = append(out, b)
			}
		}
		s = s[size:]
	}
	return string(out) + "'"
}

// isSpecial reports whether a shell may give c a meaning.
func isSpecial(c rune) bool {
	return !unicode.In(c, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune("_-+=./:,@%", c)
}

// isInvisible reports whether a terminal would hide c or act on it. Invalid UTF-8 counts as invisible.
func isInvisible(c rune) bool {
	const blankBraille, objectReplacement, nullNotehead = 0x2800, 0xfffc, 0x1d159
	return !unicode.IsPrint(c) || unicode.In(c, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) ||
		c == utf8.RuneError || c == blankBraille || c == objectReplacement || c == nullNotehead
}
