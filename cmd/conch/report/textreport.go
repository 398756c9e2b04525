package report

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"
)

// textReport buffers the lines and tables of a text report, and writes them in one call.
type textReport struct {
	p    *Printer
	text bytes.Buffer
	// maxWidth is the maximum line width, or 0 for no limit. Longer lines wrap, and wider tables drop their last columns.
	maxWidth int
}

func (p *Printer) newTextReport() *textReport { return &textReport{p: p} }

func (t *textReport) addLine(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	for indent := ""; t.maxWidth > 0 && utf8.RuneCountInString(text) > t.maxWidth; {
		if indent == "" {
			indent = text[:len(text)-len(strings.TrimLeft(text, " "))] + "  "
		}
		end, columns := 0, 0 // end is the offset after the last word that fits, or after the first word
		for i, c := range text {
			if c == ' ' && i >= len(indent) && (end == 0 || columns <= t.maxWidth) {
				end = i
			}
			columns++
		}
		if end == 0 {
			break
		}
		if at := strings.LastIndex(text, " conch "); at > len(indent) && at < end && len(indent)+len(text)-at <= t.maxWidth {
			end = at // keep a suggested command on one line, so that it can be copied
		}
		if start, stop := commandAround(text, end); start > len(indent) {
			end = start
		} else if start >= 0 {
			end = stop
		}
		if end == len(text) {
			break
		}
		fmt.Fprintln(&t.text, text[:end])
		text = indent + text[end+1:]
	}
	fmt.Fprintln(&t.text, text)
}

// commandAround returns the offsets of the space before and of the end of the suggested command that contains offset, or -1 for
// both. A line must not wrap there, because a shell would run the second half as a command of its own.
//
// A command ends at the next punctuation. If a quoted word follows, it ends with the text, because the word can contain anything.
func commandAround(text string, offset int) (start, stop int) {
	for {
		at := strings.Index(text[stop:], " conch ")
		if at < 0 || stop+at >= offset {
			return -1, -1
		}
		start, stop = stop+at, len(text)
		if rest := text[start:]; !strings.Contains(rest, " '") && !strings.Contains(rest, " $'") {
			for _, punctuation := range []string{", ", "; ", ": ", ". ", ") "} {
				if i := strings.Index(rest, punctuation); i >= 0 {
					stop = min(stop, start+i+1)
				}
			}
		}
		if offset < stop {
			return start, stop
		}
	}
}

// addTable adds aligned rows under headings. Columns that are empty in every row are omitted.
func (t *textReport) addTable(indent string, headings []string, rows [][]string) {
	table := newTable(indent, headings)
	for _, row := range rows {
		table.add(row)
	}
	if t.maxWidth > 0 && len(headings) > 1 && table.totalWidth() > t.maxWidth {
		t.addTable(indent, headings[:len(headings)-1], rows)
		return
	}
	_ = table.write(&t.text) // writing to a bytes.Buffer cannot fail
}

// addSection adds a title followed by an indented table.
func (t *textReport) addSection(title string, headings []string, rows [][]string) {
	t.addLine("%s", title)
	t.addTable("  ", headings, rows)
}

// addFields adds one line for each name and value, and skips empty values.
func (t *textReport) addFields(rows [][]string) {
	nameWidth := 0
	for _, r := range rows {
		nameWidth = max(nameWidth, len(r[0]))
	}
	for _, r := range rows {
		if r[1] != "" {
			t.addLine("  %-*s  %s", nameWidth, r[0], r[1])
		}
	}
}

// addOmittedCount adds "and N more" if only some entries were shown.
func (t *textReport) addOmittedCount(shown, all int) {
	if shown > 0 && all > shown {
		t.addLine("  and %d more", all-shown)
	}
}

func (t *textReport) write() error {
	_, err := t.p.Out.Write(t.text.Bytes())
	return err
}
