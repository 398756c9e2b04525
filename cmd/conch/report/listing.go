package report

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"iter"

	"github.com/clipperhouse/displaywidth"
)

// writeListing prints a paged list, which may have millions of entries. JSON output is streamed as an object with one array
// called name. Text output is a table, which is buffered to compute the column widths.
func writeListing[T any](
	p *Printer, name string, pages iter.Seq2[[]T, error], entry func(T) any, headings []string, row func(T) []string,
) error {
	if p.JSON {
		l := newJSONList(p.Out, name)
		for page, err := range pages {
			if err != nil {
				return err
			}
			if err := writeJSONPage(l, page, entry); err != nil {
				return err
			}
		}
		return l.end(struct{}{})
	}
	t := newTable("", headings)
	for page, err := range pages {
		if err != nil {
			return err
		}
		for _, x := range page {
			t.add(row(x))
		}
	}
	if len(t.cells) == 0 {
		return p.Line("no %s", name)
	}
	return t.write(p.Out)
}

// jsonList streams a JSON object that contains one long array.
type jsonList struct {
	out       *bufio.Writer
	separator string
	opening   string
}

func newJSONList(out io.Writer, name string) *jsonList {
	return &jsonList{out: bufio.NewWriterSize(out, 64<<10), opening: `{"` + name + `":[`}
}

// writeJSONPage appends a page of entries to the array. Nothing is written before the first page, so an early failure produces
// no partial output.
func writeJSONPage[T any](l *jsonList, page []T, entry func(T) any) error {
	_, _ = l.out.WriteString(l.opening) // Flush returns the error of all writes
	l.opening = ""
	for _, x := range page {
		b, err := json.Marshal(entry(x))
		if err != nil {
			return fmt.Errorf("write as JSON: %w", err)
		}
		_, _ = l.out.WriteString(l.separator)
		_, _ = l.out.Write(b)
		l.separator = ","
	}
	return l.out.Flush()
}

// end closes the array, and appends the fields of rest to the enclosing object.
func (l *jsonList) end(rest any) error {
	b, err := json.Marshal(rest)
	if err != nil {
		return fmt.Errorf("write as JSON: %w", err)
	}
	_, _ = l.out.WriteString(l.opening + "]")
	b = bytes.TrimPrefix(b, []byte("{"))
	if len(b) > 1 {
		_ = l.out.WriteByte(',')
	}
	_, _ = l.out.Write(append(b, '\n'))
	return l.out.Flush()
}

// table aligns rows under headings. Columns that are empty in every row are omitted.
type table struct {
	indent   string
	headings []string
	widths   []int
	cells    []byte // the cells of all rows, each prefixed with its length, so that a million rows need little more memory than their text
}

func newTable(indent string, headings []string) *table {
	return &table{indent: indent, headings: headings, widths: make([]int, len(headings))}
}

// add appends a row. Missing cells at the end of the row are treated as empty.
func (t *table) add(row []string) {
	for i, heading := range t.headings {
		cell := ""
		if i < len(row) {
			cell = row[i]
		}
		if cell != "" {
			t.widths[i] = max(t.widths[i], displaywidth.String(cell), displaywidth.String(heading))
		}
		t.cells = binary.AppendUvarint(t.cells, uint64(len(cell)))
		t.cells = append(t.cells, cell...)
	}
}

// totalWidth returns the width of the table in terminal columns.
func (t *table) totalWidth() int {
	sum := len(t.indent) - 2
	for _, w := range t.widths {
		if w > 0 {
			sum += w + 2
		}
	}
	return sum
}

func (t *table) write(to io.Writer) error {
	out := bufio.NewWriterSize(to, 64<<10)
	var line []byte
	put := func(i int, cell []byte) {
		if i == 0 {
			line = append(line[:0], t.indent...)
		}
		if t.widths[i] > 0 {
			line = append(line, cell...)
			for range t.widths[i] - displaywidth.Bytes(cell) + 2 {
				line = append(line, ' ')
			}
		}
		if i == len(t.headings)-1 {
			_, _ = out.Write(append(bytes.TrimRight(line, " "), '\n')) // Flush returns the error
		}
	}
	for i, heading := range t.headings {
		put(i, []byte(heading))
	}
	for i, rest := 0, t.cells; len(rest) > 0; i = (i + 1) % len(t.headings) {
		n, size := binary.Uvarint(rest)
		rest = rest[size:]
		put(i, rest[:n])
		rest = rest[n:]
	}
	return out.Flush()
}
