package input

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
)

// This file finds the separator and the header of a CSV file. A title is a row above the header, as spreadsheets export
// them. If two readings are plausible, the user must choose, because a wrong guess would store wrong records.

const (
	sampleRows    = 40 // how many rows decide about the separator and the header
	maxTitleCells = 2  // as in "Sales report, May"
)

// A layout is the reading of a file's first rows with one separator.
type layout struct {
	separator     rune
	width         int   // the number of columns
	titles        int   // rows above the header
	rows, misfits int   // all rows below the header, and those with another width
	lacksKey      bool  // the header does not have the column of the partition key
	isSettled     bool  // enough rows of a pipe have arrived
	ambiguity     error // why the user must choose the header or the separator
}

// findLayout reads the first rows with each of the separators, and returns the reading that is better than all others.
// It consumes nothing. Of a pipe, it usually waits only for the header and one row.
func (f *file) findLayout(separators string) (best layout) {
	sample, isFinal := f.peek(func(b []byte) bool {
		best = f.chooseLayout(b[:bytes.LastIndexByte(b, '\n')+1], separators)
		return best.isSettled
	})
	if isFinal {
		best = f.chooseLayout(sample, separators)
	}
	return best
}

// chooseLayout returns the best of the layouts for the separators. It prefers, in this order, those that have the key's column,
// that have several columns, and in which most rows fit the header. Of the rest, it takes the one with the fewest titles and
// misfits together. The result is ambiguous if another layout is equally good, or has fewer of either.
func (f *file) chooseLayout(sample []byte, separators string) layout {
	var layouts []layout
	for _, separator := range separators {
		layouts = append(layouts, f.layoutOf(sample, separator))
	}
	layouts = prefer(layouts, func(l layout) bool { return !l.lacksKey })
	layouts = prefer(layouts, func(l layout) bool { return l.width > 1 })
	if layouts[0].width <= 1 {
		return layouts[0]
	}
	layouts = prefer(layouts, func(l layout) bool {
		mostRowsFit := l.rows > 0 && 2*l.misfits <= l.rows
		hasOnlyHeader := l.rows+l.titles == 0
		return mostRowsFit || hasOnlyHeader
	})
	slices.SortStableFunc(layouts, func(a, b layout) int { return (a.misfits + a.titles) - (b.misfits + b.titles) })
	best := layouts[0]
	for _, other := range layouts[1:] {
		isPartlyBetter := other.titles < best.titles || other.misfits < best.misfits
		isEquallyGood := other.titles == best.titles && other.misfits == best.misfits
		if isPartlyBetter || isEquallyGood {
			best.ambiguity = fmt.Errorf("%s: the separator can be %q or %q: choose one with --separator",
				LineRange{File: f.name, Line: f.line + 1}, best.separator, other.separator)
		}
	}
	return best
}

// prefer returns the layouts that pass a test, or all if none does.
func prefer(layouts []layout, passes func(layout) bool) []layout {
	if !slices.ContainsFunc(layouts, passes) {
		return layouts
	}
	return slices.DeleteFunc(layouts, func(l layout) bool { return !passes(l) })
}

// layoutOf reads the sample with one separator.
func (f *file) layoutOf(sample []byte, separator rune) layout {
	source := newSource(f.name, bytes.NewReader(sample))
	source.line = f.line
	var rows []row
	for reader := newRowReader(source, separator); len(rows) < sampleRows; {
		r := reader.next(len(sample))
		if r.err == io.EOF {
			break
		}
		rows = append(rows, r)
	}
	l, names := layout{separator: separator}, f.Table.Columns
	if len(rows) == 0 {
		return l
	}
	l.width = len(rows[0].cells)
	if len(names) == 0 {
		l.titles = f.headerIndex(rows)
		l.ambiguity = cmp.Or(f.checkTitles(rows, l.titles), f.checkHeader(rows[l.titles], rows[l.titles+1:]))
		l.lacksKey = f.Keys.Column != "" && !f.hasKeyColumn(rows[l.titles])
		names, rows = rows[l.titles].cells, rows[l.titles+1:]
		l.width = len(names)
	}
	l.rows = len(rows)
	hasData := l.rows > 1 || (l.rows == 1 && !rows[0].afterGap)
	isSampleFull := l.titles+1+l.rows >= sampleRows
	l.isSettled = (!l.lacksKey && hasData) || isSampleFull
	l.misfits = len(slices.DeleteFunc(rows, func(r row) bool { return fits(r.cells, names) }))
	return l
}

func (f *file) hasKeyColumn(r row) bool {
	return f.Keys.Column != "" && len(findColumn(r.cells, f.Keys.Column)) > 0
}

// headerIndex returns the index of the probable header. A row is wide if fewer than half of the rows below it are wider. The
// header is the first wide row that names the key's column, or else the first row that names it, or else the first wide row.
func (f *file) headerIndex(rows []row) int {
	if f.Table.HasNoTitle {
		return 0
	}
	var wide, named []int
	for i, r := range rows {
		wider := slices.DeleteFunc(slices.Clone(rows[i+1:]), func(below row) bool { return filledWidth(below.cells) <= filledWidth(r.cells) })
		isWide := 2*len(wider) < max(len(rows[i+1:]), 1)
		switch {
		case isWide && f.hasKeyColumn(r):
			return i
		case isWide:
			wide = append(wide, i)
		case f.hasKeyColumn(r):
			named = append(named, i)
		}
	}
	return slices.Concat(named, wide)[0] // the last row is always wide
}

// checkTitles fails unless the rows above rows[header] are certainly no part of the table. Such a row counts as a title if the
// header has no number and has rows below it, and if the row stands out: an empty row separates it from the header, or it is
// clearly shorter and the table's first row has a number. A header with the key's column needs less proof: only a row after the
// first that is as wide as the header, with no empty row between them, is in doubt.
func (f *file) checkTitles(rows []row, header int) error {
	h, below := rows[header], rows[header+1:]
	for i, r := range rows[:header] {
		// A spreadsheet pads a title with separators. Then only an empty row tells it from a header with unnamed columns.
		isApart := slices.ContainsFunc(rows[i+1:header+1], func(r row) bool { return r.afterGap })
		// Some programs write a header with one name less than the rows have cells.
		isShort := len(r.cells) == 1 || len(r.cells) < len(h.cells)-1
		// Without a number below it, h could be a row of a single column, such as "Smith, Ann".
		standsOut := isApart || (isShort && len(below) > 0 && below[0].hasNumber())
		isTitle := r.err == nil && len(below) > 0 && !h.hasNumber() && standsOut
		if f.hasKeyColumn(h) { // several full rows would be a table in which a cell equals the column's name
			isTitle = i == 0 || isApart || filledWidth(r.cells) < filledWidth(h.cells)
		}
		if !isTitle {
			return ambiguousTitle(r, h)
		}
	}
	return nil
}

// checkHeader fails if a header that no option confirms could also be a title as wide as its table, or a row of data.
func (f *file) checkHeader(h row, below []row) error {
	if f.Table.HasNoTitle || f.hasKeyColumn(h) {
		return nil
	}
	for i := range len(below) - 1 {
		r, isAboveNumber := below[i], below[i+1].hasNumber()
		mayFollowTitle := i == 0 && len(h.cells) <= maxTitleCells && filledWidth(r.cells) == len(h.cells)
		// A row r without numbers can be the real header. There are three signs: it follows an empty row, the next row has a
		// number, or it directly follows an h that is short enough for a title. It takes two of them to suspect r.
		hasTwoSigns := (r.afterGap && isAboveNumber) || (mayFollowTitle && (r.afterGap || isAboveNumber))
		if !r.hasNumber() && hasTwoSigns {
			return ambiguousTitle(h, r)
		}
	}
	if h.hasNumber() || h.resembles(below) {
		return fmt.Errorf("%s: this can be data or the header: name the columns with --columns if it is data, or else give --skip-lines %d",
			h.LineRange, h.Line-1)
	}
	return nil
}

func ambiguousTitle(upper, lower row) error {
	return fmt.Errorf("%s: this can be a title or the header: give --skip-lines %d if the header is in line %d, or else --skip-lines %d",
		upper.LineRange, lower.Line-1, lower.Line, upper.Line-1)
}
