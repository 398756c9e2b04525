package report

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"
)

// page is a report in text with several parts, which is written at once.
type page struct {
	p    *Printer
	text bytes.Buffer
	// width is how many columns there are; 0: as many as the text needs. Longer lines go on in the next one, and tables
	// lose their last columns.
	width int
}

func (p *Printer) page() *page { return &page{p: p} }

func (t *page) line(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	for indent := ""; t.width > 0 && utf8.RuneCountInString(text) > t.width; {
		if indent == "" {
			indent = text[:len(text)-len(strings.TrimLeft(text, " "))] + "  "
		}
		end, columns := 0, 0 // of the last word that fits, or of the first one
		for i, c := range text {
			if c == ' ' && i >= len(indent) && (end == 0 || columns <= t.width) {
				end = i
			}
			columns++
		}
		if end == 0 {
			break
		}
		if at := strings.LastIndex(text, " conch "); at > len(indent) && at < end && len(indent)+len(text)-at <= t.width {
			end = at // a command stays on one line, to be copied
		}
		fmt.Fprintln(&t.text, text[:end])
		text = indent + text[end+1:]
	}
	fmt.Fprintln(&t.text, text)
}

// table adds rows under headings, in columns as wide as they need to be.
// A column without content but for its heading is left out.
func (t *page) table(indent string, headings []string, rows [][]string) {
	table := newTable(indent, headings)
	for _, row := range rows {
		table.add(row)
	}
	if t.width > 0 && len(headings) > 1 && table.columns() > t.width {
		t.table(indent, headings[:len(headings)-1], rows)
		return
	}
	_ = table.write(&t.text) // which takes everything
}

// section adds a table with a title.
func (t *page) section(title string, headings []string, rows [][]string) {
	t.line("%s", title)
	t.table("  ", headings, rows)
}

// facts adds names and values, one a line, without those that have no value.
func (t *page) facts(rows [][]string) {
	most := 0
	for _, r := range rows {
		most = max(most, len(r[0]))
	}
	for _, r := range rows {
		if r[1] != "" {
			t.line("  %-*s  %s", most, r[0], r[1])
		}
	}
}

// more says how many entries there are besides those that are shown.
func (t *page) more(shown, all int) {
	if shown > 0 && all > shown {
		t.line("  and %d more", all-shown)
	}
}

func (t *page) write() error {
	_, err := t.p.Out.Write(t.text.Bytes())
	return err
}
