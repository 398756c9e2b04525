package report

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
)

// Printer writes command results as text or JSON. The zero value is not usable: call New. Tests may then replace fields.
type Printer struct {
	Out  io.Writer
	JSON bool
	Now  func() time.Time
	Zone *time.Location
}

// New returns a Printer that writes text, or JSON if asJSON is set.
func New(out io.Writer, asJSON bool) *Printer {
	return &Printer{Out: out, JSON: asJSON, Now: time.Now, Zone: time.Local}
}

// WriteJSON writes v as one line of JSON.
func (p *Printer) WriteJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write as JSON: %w", err)
	}
	_, err = p.Out.Write(append(b, '\n'))
	return err
}

// Line writes one line of text.
func (p *Printer) Line(format string, args ...any) error {
	_, err := fmt.Fprintf(p.Out, format+"\n", args...)
	return err
}

// Table writes aligned rows under headings. Columns that are empty in every row are omitted.
func (p *Printer) Table(indent string, headings []string, rows [][]string) error {
	t := p.newTextReport()
	t.addTable(indent, headings, rows)
	return t.write()
}

// Done confirms a completed action. It prints text in text mode, and fields in JSON mode.
func (p *Printer) Done(text string, fields map[string]any) error {
	if p.JSON {
		return p.WriteJSON(fields)
	}
	return p.Line("%s", Escape(text))
}

// Ready announces the client addresses of a server.
func (p *Printer) Ready(endpoints []string) error {
	if p.JSON {
		return p.WriteJSON(struct {
			Ready     bool     `json:"ready"`
			Endpoints []string `json:"endpoints"`
		}{true, endpoints})
	}
	return p.Line("ready %s", strings.Join(endpoints, ","))
}
