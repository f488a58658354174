package input

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"shardstream/internal/text"
)

const separators = ",;\t|"

// separatorLine is how Excel names a file's separator.
var separatorLine = regexp.MustCompile(`(?i)^"?sep=([^"\r\n])"?[,;\t]*[\r\n]`)

// The starts of files that are no CSV. Some programs export a web page under the name of a spreadsheet.
var (
	markupStart = regexp.MustCompile(`(?i)^\s*<(\?xml|!doctype|html|table)\b`)
	jsonStart   = regexp.MustCompile(`^\s*(\{\s*"|\[\s*\{)`)
)

// findTable reads up to the header of a CSV file, and returns the separator.
func (f *file) findTable() (byte, error) {
	for i := 0; i < f.Table.SkipLines && f.err == nil; i++ {
		f.skipLine()
	}
	f.finishLineEnd()
	separator := f.Table.Separator
	if m := separatorLine.FindSubmatch(f.peek(hasLine)); m != nil && len(m[1]) == 1 {
		separator = cmp.Or(separator, m[1][0])
		f.skipLine()
		f.finishLineEnd()
	}
	if len(f.Table.Columns) == 0 {
		switch start := f.peek(func(b []byte) bool { return len(shapes(b)) >= 2 }); {
		case markupStart.Match(start):
			return 0, fmt.Errorf("%s is HTML or XML and not CSV: open it as a spreadsheet, and save it as CSV", f.name)
		case jsonStart.Match(start):
			return 0, fmt.Errorf("%s: this is JSON and not CSV: use --format json, and --key-json for the key", f.here())
		case f.Table.SkipLines == 0 && !f.Table.HasNoTitle:
			if err := f.skipTitles(separator); err != nil {
				return 0, err
			}
		}
	}
	if err := f.checkEncoding(); err != nil || separator != 0 {
		return separator, err
	}
	return f.findSeparator()
}

// findSeparator prefers the character that the header and the first row have equally often.
func (f *file) findSeparator() (byte, error) {
	var given []rowShape
	if n := len(f.Table.Columns) - 1; n >= 0 {
		given = []rowShape{{n, n, n, n}}
	}
	sample := f.peek(func(b []byte) bool { return len(given)+len(shapes(b)) >= 2 })
	rows := append(given, shapes(append(slices.Clone(sample), '\n'))...)
	if len(rows) == 0 {
		return ',', nil
	}
	head, first := rows[0], rows[min(1, len(rows)-1)]
	scores := head
	if given != nil {
		scores = first
	}
	for i := range scores {
		if scores[i] > 0 && head[i] == first[i] {
			scores[i] += bufferSize
		}
	}
	best := slices.Index(scores[:], slices.Max(scores[:]))
	if other := slices.Index(scores[best+1:], scores[best]); other >= 0 && scores[best] > 0 {
		return 0, fmt.Errorf("%s: the separator can be %q or %q: choose one with --separator", f.name, separators[best], separators[best+1+other])
	}
	if most := slices.Max(first[:]); scores[best] == 0 && most > 0 {
		return 0, fmt.Errorf("%s: the first row has no separator, but the second has %q: skip a title with --skip-lines, or give --separator",
			f.name, separators[slices.Index(first[:], most)])
	}
	return separators[best], nil
}

// A rowShape counts each of the separators in a row, outside quotes.
type rowShape [len(separators)]int

// shapes returns the shapes of up to two complete rows at the start of b that are not blank.
func shapes(b []byte) (rows []rowShape) {
	var shape rowShape
	quoted, inCell, blank := false, false, true
	for _, c := range b {
		switch i := strings.IndexByte(separators, c); {
		case c == '"' && !inCell:
			quoted = !quoted
		case quoted:
			blank = false
		case i >= 0:
			shape[i]++
			inCell = false
		case c == '\r' || c == '\n':
			if !blank {
				if rows = append(rows, shape); len(rows) == 2 {
					return rows
				}
			}
			shape, inCell, blank = rowShape{}, false, true
		case c != ' ':
			inCell, blank = true, false
		}
	}
	return rows
}

// A header names the columns of a CSV file.
type header struct {
	LineRange
	isInFile  bool
	isPadded  bool        // a space follows each separator, and is no part of the cell
	names     []string    // "" for a column without a name
	members   [][]byte    // for each column, a unique name as JSON, and a colon
	notations []*notation // for each column; nil leaves its cells as written
	isNumber  []bool      // for each column
	size      int         // of an object with empty cells
	required  int         // the number of columns up to the last one with a name
	key       int         // the index of the key's column, or -1
}

func (f *file) readHeader(r *row) (*header, error) {
	decode, err := f.decoder(r.LineRange, f.held)
	if err != nil || bytes.IndexByte(r.text, 0) >= 0 {
		return nil, fmt.Errorf("%s: the header is not text in UTF-8, UTF-16 or Windows-1252: save the file as CSV in UTF-8", r.LineRange)
	}
	var names []string
	for i := range r.ends {
		names = append(names, string(decode(r.cell(i))))
	}
	if len(names) > 2 && strings.Join(names[1:], "") == "" {
		return nil, fmt.Errorf("%s: only the first column has a name: skip a title with --skip-lines", r.LineRange)
	}
	h, err := f.newHeader(r.LineRange, names)
	if err != nil {
		return nil, err
	}
	h.isInFile = true
	h.isPadded = len(names) > 1 && !slices.ContainsFunc(names[1:], func(name string) bool { return !strings.HasPrefix(name, " ") })
	if i := slices.IndexFunc(h.names, valueSyntax().MatchString); i >= 0 {
		f.warn(r.LineRange, "read as the header, although %s looks like data; if the file has no header, name its columns with --columns", h.names[i])
	}
	return h, nil
}

func (f *file) newHeader(at LineRange, names []string) (*header, error) {
	h := &header{LineRange: at, size: len("{}"), notations: make([]*notation, len(names))}
	taken, repeats := map[string]bool{}, map[string]int{}
	for _, name := range names {
		name = strings.TrimSpace(name)
		h.names, taken[name] = append(h.names, name), true
	}
	for i, name := range h.names {
		member := name
		if name == "" {
			member = "column_" + strconv.Itoa(i+1)
		} else {
			h.required = i + 1
		}
		if repeats[name]++; name == "" || repeats[name] > 1 {
			for base, n := member, max(2, repeats[member]); taken[member]; n++ {
				member = base + "_" + strconv.Itoa(n)
			}
			taken[member] = true
			if name != "" {
				f.warn(at, "the name %q is repeated, so column %d is called %q", name, i+1, member)
			}
		}
		h.members = append(h.members, append(AppendString(nil, []byte(member)), ':'))
		h.size += len(h.members[i]) + len(`"",`)
	}
	err := cmp.Or(decimalComma.assign(h, f.Table.DecimalComma), decimalPoint.assign(h, f.Table.DecimalPoint), h.markNumbers(f.Table.Numbers))
	if err != nil {
		return nil, err
	}
	if h.key, err = f.keyColumn(h.names); err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	return h, nil
}

// keyColumn returns the index of the key's column, or -1 if the key is not in a column.
func (f *file) keyColumn(names []string) (int, error) {
	if f.Keys.Field > len(names) {
		return 0, fmt.Errorf("--key-field %d, but the file has %s", f.Keys.Field, text.Plural(len(names), "column"))
	}
	if f.Keys.Column == "" {
		return f.Keys.Field - 1, nil
	}
	wanted := strings.TrimSpace(f.Keys.Column)
	matches := func(name string) bool { return name == wanted }
	if !slices.ContainsFunc(names, matches) {
		matches = func(name string) bool { return strings.EqualFold(name, wanted) }
	}
	i := slices.IndexFunc(names, matches)
	if i < 0 {
		return 0, fmt.Errorf("no column %q among %.60q; skip lines above the header with --skip-lines, or name the columns of a file without a header with --columns",
			wanted, names[:min(len(names), 50)])
	}
	if slices.ContainsFunc(names[i+1:], matches) {
		return 0, fmt.Errorf("more than one column is called %q: choose one by its number with --format csv --key-field N", wanted)
	}
	return i, nil
}
