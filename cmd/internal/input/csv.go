package input

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"shardstream/internal/text"
)

// A Table describes CSV files.
type Table struct {
	Separator  byte     // 0 to detect it
	Columns    []string // the names for files without a header
	SkipLines  int      // lines before the header; with 0, the reader looks for the header
	HasNoTitle bool     // the header follows SkipLines, even if that is 0
	AllRows    bool     // totals and notes below the header are rows
	SkipTotals bool     // totals are left out even if the user has named columns

	// The numbers in these columns are stored as in 1250.50.
	DecimalComma, DecimalPoint []string
	// The cells of these columns become JSON numbers instead of strings.
	Numbers []string
}

// maxCells bounds the memory for a line of separators.
const maxCells = 100_000

var errLong = errors.New("the row is above the limit")

// A row holds the cells of a row. readRow reuses its memory.
type row struct {
	LineRange
	text []byte // all cells, without quotes and separators
	ends []int  // of each cell in text
}

func (r *row) cell(i int) []byte {
	if i == 0 {
		return r.text[:r.ends[0]]
	}
	return r.text[r.ends[i-1]:r.ends[i]]
}

func (r *row) isBlank() bool { return len(bytes.TrimSpace(r.text)) == 0 }

func (r *row) trimmedCells() []string {
	cells := make([]string, len(r.ends))
	for i := range cells {
		cells[i] = string(bytes.TrimSpace(r.cell(i)))
	}
	return cells
}

// readCSV yields each row as a JSON object.
func (f *file) readCSV() error {
	separator, err := f.findTable()
	if err != nil {
		return err
	}
	h, err := f.nextHeader(separator)
	if h == nil {
		return err
	}
	f.found(Found{Separator: string(separator), Columns: h.names})
	b := &body{file: f, header: h, columns: make([]column, len(h.names))}
	var r row
	hasRows := false
	for f.hasMore() {
		if len(b.footer) > 0 && f.isIdle() {
			if err := b.resume(); err != nil {
				return err
			}
		}
		switch bad := f.readRow(&r, separator, h.isPadded); {
		case f.failure() != nil:
			return cmp.Or(b.resume(), f.failure())
		case bad != nil:
			err = b.addBad(r.LineRange, bad)
		case r.isBlank():
			b.afterGap = true
			continue
		default:
			err = b.add(&r, f.held)
		}
		if hasRows = true; err != nil {
			return err
		}
	}
	if err := b.end(); err != nil {
		return err
	}
	if h.isInFile && !hasRows {
		f.warn(h.LineRange, "the file has a header but no rows; if it has no header, name its columns with --columns")
	}
	return f.failure()
}

// nextHeader returns the columns that the user or the next row names. It returns nil for an empty file.
func (f *file) nextHeader(separator byte) (*header, error) {
	if len(f.Table.Columns) > 0 {
		return f.newHeader(f.here(), f.Table.Columns)
	}
	for r := new(row); f.hasMore(); {
		switch bad := f.readRow(r, separator, false); {
		case f.failure() != nil:
			return nil, f.failure()
		case bad != nil:
			return nil, fmt.Errorf("%s: can't read the header: %w", r.LineRange, bad)
		case !r.isBlank():
			return f.readHeader(r)
		}
	}
	return nil, f.failure()
}

// readRow reads a row by the rules of RFC 4180. It also accepts spaces around a quoted cell, and quotes inside an
// unquoted cell. After an error, reading continues at the row's second line, because a quote that is never closed
// must not swallow the following rows. That, and the bound on memory, is what encoding/csv lacks.
func (f *file) readRow(r *row, separator byte, isPadded bool) error {
	const plain, quoted, closed = 0, 1, 2
	r.LineRange, r.text, r.ends, f.held = f.here(), r.text[:0], r.ends[:0], f.held[:0]
	state, start := plain, 0 // of the cell
	var previous byte
	for {
		r.Last = f.line
		c, ok := f.next()
		switch {
		case !ok && state == quoted:
			return f.dropRow(r, errors.New("a quote is not closed"))
		case !ok || c == '\n' && state != quoted:
			r.ends = append(r.ends, len(r.text))
			return nil
		}
		f.held, r.text = append(f.grow(f.held, 1), c), f.grow(r.text, 1)
		switch {
		case len(f.held) > f.Limit && f.line > r.Line:
			return f.dropRow(r, fmt.Errorf("a quote is not closed within the stream's record limit of %s", text.Bytes(f.Limit)))
		case len(f.held) > f.Limit:
			return f.dropRow(r, errLong)
		case len(r.ends) == maxCells:
			return f.dropRow(r, fmt.Errorf("more than %s cells", text.Count(maxCells)))
		case state == quoted && c == '"':
			state = closed
		case state == quoted:
			r.text = append(r.text, c)
		case c == separator:
			r.ends = append(r.ends, len(r.text))
			state, start = plain, len(r.text)
		case state == closed && c == '"' && previous == '"':
			r.text, state = append(r.text, c), quoted
		case c == ' ' && (state == closed || isPadded && len(r.text) == start):
		case state == closed:
			return f.dropRow(r, errors.New(`a quote is not closed, or text follows it; write a quote inside a quoted cell as ""`))
		case c == '"' && len(bytes.TrimLeft(r.text[start:], " ")) == 0:
			r.text, state = r.text[:start], quoted
		case len(f.held) == len(utf8BOM) && string(f.held) == utf8BOM: // of an appended file
			r.text = r.text[:0]
		default:
			r.text = append(r.text, c)
		}
		previous = c
	}
}

// dropRow moves to the line after the first line of r, and returns cause.
func (f *file) dropRow(r *row, cause error) error {
	r.Last = r.Line
	if _, rest, found := bytes.Cut(f.held, []byte("\n")); found {
		f.back(rest...)
	} else {
		f.skipLine()
	}
	return cause
}

func (f *file) acceptRow(h *header, r *row, raw []byte) error {
	decode, err := f.decoder(r.LineRange, raw)
	if err != nil {
		return f.refuse(r.LineRange, err)
	}
	cells := len(r.ends)
	for cells > len(h.names) && len(r.cell(cells-1)) == 0 {
		cells--
	}
	if cells > len(h.names) || cells < h.required {
		return f.refuse(r.LineRange, fmt.Errorf("%s for %s", text.Plural(cells, "cell"), text.Plural(len(h.names), "column")))
	}
	var key []byte
	isHeader := h.isInFile && cells > 1
	object := append(make([]byte, 0, h.size+len(r.text)), '{')
	for i := range cells {
		cell := decode(r.cell(i))
		isHeader = isHeader && string(cell) == h.names[i]
		if n := h.notations[i]; n != nil && !isHeader {
			if cell, err = n.plain(cell); err != nil {
				return f.refuse(r.LineRange, err)
			}
		}
		if i == h.key {
			key = cell
		}
		if len(cell) == 0 && h.names[i] == "" {
			continue
		}
		if len(object) > 1 {
			object = append(object, ',')
		}
		object = append(object, h.members[i]...)
		if !h.isNumber[i] || isHeader {
			object = AppendString(object, cell)
			continue
		}
		object, err = appendNumber(object, cell)
		if err != nil {
			return f.refuse(r.LineRange, err)
		}
	}
	if isHeader {
		f.Counts.LeftOut.Add(1)
		f.warn(r.LineRange, "skipped, because it repeats the header")
		return nil
	}
	return f.accept(r.LineRange, append(object, '}'), key)
}

// AppendString appends UTF-8 text as a JSON string. Unlike encoding/json, it escapes only what it must.
func AppendString(b, s []byte) []byte {
	b = append(b, '"')
	for _, c := range s {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c == '\n':
			b = append(b, `\n`...)
		case c == '\t':
			b = append(b, `\t`...)
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}
