package input

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"shardstream/internal/text"
)

// A Table describes CSV files.
type Table struct {
	Separator  string   // one character, or "" for that of the header
	Columns    []string // the names for files without a header
	SkipLines  int      // lines before the header
	HasNoTitle bool     // the header is the first row after SkipLines; otherwise titles, such as "Sales report", may precede it

	// DecimalComma names the columns with numbers such as 1.250,50, and DecimalPoint those with 1,250.50. Both become 1250.50.
	DecimalComma, DecimalPoint []string
	Numbers                    []string // the cells of these columns become JSON numbers
}

var (
	separatorLine = regexp.MustCompile(`(?i)^"?sep=([^"\r\n])"?[,;\t]*\r?\n`) // how Excel names a file's separator
	otherFormat   = regexp.MustCompile(`(?i)^\s*(<(\?xml|!doctype|html|table)\b|\{\s*"|\[\s*\{)`)

	errQuote = errors.New(`a quote is not closed, or text follows it: write a quote inside a quoted cell as ""`)
)

// readCSV yields each row below the header as a JSON object.
func (f *file) readCSV() error {
	f.acceptCR()
	for range f.Table.SkipLines {
		f.skipLine()
	}
	separators := cmp.Or(f.Table.Separator, ",;\t|")
	start, _ := f.peek(hasLine)
	if m := separatorLine.FindSubmatch(start); m != nil {
		separators = cmp.Or(f.Table.Separator, string(m[1]))
		f.skipLine()
	} else if otherFormat.Match(start) && len(f.Table.Columns) == 0 {
		return fmt.Errorf("%s is JSON, HTML or XML and not CSV: use --format json, or save the table as CSV", f.name)
	}
	l := f.findLayout(separators)
	if l.ambiguity != nil {
		return l.ambiguity
	}
	rows := newRowReader(f.source, l.separator)
	c, err := f.readHeader(rows, l.titles)
	if c == nil {
		return err
	}
	for r := rows.next(f.Limit); r.err != io.EOF && f.failure() == nil; r = rows.next(f.Limit) {
		if err := f.acceptRow(r, c); err != nil {
			return err
		}
	}
	return nil
}

// readHeader consumes the titles and the header, and returns the columns. It returns nil for an empty file.
//
// It also decides whether the rows lose the spaces after their separators. Those spaces are data, unless the header shows
// that the file pads all its separators, as in "id, name, city".
func (f *file) readHeader(rows rowReader, titles int) (*columns, error) {
	for range titles {
		title := rows.next(f.Limit)
		f.LeftOut.Add(1)
		f.Warn(fmt.Sprintf("%s: left out %.80q, because it is above the header; --skip-lines chooses another header",
			title.LineRange, strings.Join(title.cells[:filledWidth(title.cells)], string(rows.Comma))))
	}
	if len(f.Table.Columns) > 0 {
		rows.TrimLeadingSpace = false // there is no header that could show padding
		return f.newColumns(LineRange{File: f.name, Line: f.line + 1}, f.Table.Columns, rows.Comma)
	}
	header := rows.next(f.Limit)
	if header.err == io.EOF {
		return nil, nil
	} else if header.err != nil {
		return nil, fmt.Errorf("%s: can't read the header: %w", header.LineRange, header.err)
	}
	// The source gives the parser one line at a time, so f.chunk is still the header's line. Of a header with several lines, it
	// is only the last.
	padded := bytes.Count(f.chunk, []byte(string(rows.Comma)+" "))
	rows.TrimLeadingSpace = rows.TrimLeadingSpace && padded > 0 && padded >= len(header.cells)-1
	return f.newColumns(header.LineRange, header.cells, rows.Comma)
}

func (f *file) acceptRow(r row, c *columns) error {
	switch {
	case r.err != nil && r.Last > r.Line: // the start of the next row is unknown
		return fmt.Errorf("%s: %w", r.LineRange, errQuote)
	case r.err == errLong:
		return f.refuseLong(r.LineRange)
	case r.err != nil:
		return f.refuse(r.LineRange, r.err)
	case !fits(r.cells, c.names) && len(c.names) == 1:
		return f.refuse(r.LineRange, fmt.Errorf("%d cells for 1 column: if the line is one value, give --separator tab", len(r.cells)))
	case !fits(r.cells, c.names):
		return f.refuse(r.LineRange, fmt.Errorf("%s for %s", text.Plural(len(r.cells), "cell"), text.Plural(len(c.names), "column")))
	case slices.Equal(r.cells, c.names):
		f.warn(r.LineRange, "this row repeats the header, and becomes a record")
	}
	object, key, err := c.object(r.cells)
	// An error in the encoding wins, because it can be the cause of an invalid number. The cells are joined to check them in one
	// call, and the commas keep the bytes of two cells from forming a valid character.
	if err = cmp.Or(f.checkText([]byte(strings.Join(r.cells, ","))), err); err != nil {
		return f.refuse(r.LineRange, err)
	}
	return f.accept(r.LineRange, object, []byte(key))
}

// row is a row of a CSV file, which can span several lines.
type row struct {
	LineRange
	cells    []string
	err      error // errQuote, errLong, or the source's error
	afterGap bool  // an empty row precedes it
}

type rowReader struct {
	*csv.Reader
	source *source
}

func newRowReader(s *source, separator rune) rowReader {
	r := csv.NewReader(s)
	r.Comma = separator
	r.FieldsPerRecord = -1
	// Trimming is on until readHeader decides, so that a padded header can have quoted cells. If the separator is itself white
	// space, trimming would swallow empty cells.
	r.TrimLeadingSpace = separator != '\t' && separator != ' '
	return rowReader{r, s}
}

// next returns the next row that is not empty. It holds little more than limit bytes.
func (rows rowReader) next(limit int) (r row) {
	s, previous := rows.source, rows.source.line
	for r.err == nil && filledWidth(r.cells) == 0 {
		s.startRecord(limit + bufferSize)
		r.cells, r.err = rows.Read()
	}
	r.LineRange, r.afterGap = s.from(s.firstLine), s.firstLine > previous+1
	switch _, isSyntax := errors.AsType[*csv.ParseError](r.err); {
	// The row is too long. Skip the rest of its line, so that reading can continue with the next.
	case s.budget < 0:
		s.finishLine()
		r.cells, r.err = nil, errLong
	// An unquoted cell has a quote. The row can be parsed again only if s.chunk has all of it: the row must be a single line, and
	// the chunk must begin at that line's start.
	case errors.Is(r.err, csv.ErrBareQuote) && r.Line == r.Last && s.startsLine:
		r.cells, r.err = rows.parseLazily(s.chunk)
	case isSyntax:
		r.cells, r.err = nil, errQuote
	}
	return r
}

// parseLazily parses a line with a quote inside an unquoted cell, as in `5" disk`. LazyQuotes can't apply to the whole
// file, because an unclosed quote would then swallow the following rows without an error.
func (rows rowReader) parseLazily(line []byte) ([]string, error) {
	lazy := csv.NewReader(strings.NewReader(string(line) + "\n"))
	lazy.Comma, lazy.TrimLeadingSpace, lazy.LazyQuotes = rows.Comma, rows.TrimLeadingSpace, true
	cells, err := lazy.Read()
	if err != nil || strings.Contains(cells[len(cells)-1], "\n") {
		return nil, errQuote
	}
	return cells, nil
}

// filledWidth returns the number of cells up to the last one that is not blank.
func filledWidth(cells []string) int {
	n := len(cells)
	for n > 0 && strings.TrimSpace(cells[n-1]) == "" {
		n--
	}
	return n
}

// fits reports whether a row has a cell for each named column, and no content beyond the last column.
func fits(cells, names []string) bool {
	return len(cells) >= filledWidth(names) && filledWidth(cells) <= len(names)
}
