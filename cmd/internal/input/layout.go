package input

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"shardstream/internal/lazy"
)

// The search for a header tries maxAbove rows, and judges them by the first sampleRows rows.
const (
	maxAbove   = 100
	sampleRows = 150
)

var (
	valueSyntax = lazy.Regexp(`^[-+−(\p{Sc} ]*\d[-+\d.,:/'’eETZ\p{Zs}]*[%)\p{Sc}]*$`) // a number, a date or a time
	nullSyntax  = regexp.MustCompile(`(?i)^(#?n/?a|nan|null|none|unknown|\\N|[-?]*)$`)
	titleSyntax = lazy.Regexp(`(?i)\pL (report|export|statement|summary)$|^(report|export) (of|for|from) |\pL,? (19|20)\d\d\b`)
	ruleSyntax  = regexp.MustCompile(`^[-=+:| ]*(---|===)[-=+:| ]*$`)
)

// A grid is the start of a file as one separator divides it, without its blank rows.
type grid []gridRow

type gridRow struct {
	line     int64
	text     string   // as written
	cells    []string // without the spaces around them
	filled   []string // the cells that are not empty
	extent   int      // the number of cells up to the last filled one
	isProse  bool     // a space follows each separator
	isTitle  bool     // by its words
	isFooter bool     // by its words
	afterGap bool     // the previous row is blank
}

// parseGrid divides a sample that starts at the given line. A malformed row becomes one cell.
func parseGrid(sample []byte, separator byte, line int64) (g grid) {
	f := &file{Reader: &Reader{Limit: bufferSize}, in: bufio.NewReader(bytes.NewReader(sample)), line: line}
	var r row
	for afterGap := false; f.hasMore() && len(g) < sampleRows; {
		bad := f.readRow(&r, separator, false)
		next := gridRow{line: r.Line, text: string(firstLine(f.held)), afterGap: afterGap}
		if next.cells = []string{next.text}; bad == nil {
			next.cells = r.trimmedCells()
		}
		for i, cell := range next.cells {
			if cell != "" {
				next.filled, next.extent = append(next.filled, cell), i+1
			}
		}
		next.isProse = len(next.cells) > 1 && strings.Count(next.text, string(separator)+" ") == strings.Count(next.text, string(separator))
		if afterGap = next.extent == 0; !afterGap && !ruleSyntax.MatchString(strings.Join(next.filled, " ")) {
			words := next.filled[0]
			next.isFooter = noteSyntax().MatchString(words) || totalSyntax.MatchString(words)
			if next.isProse {
				words = next.text
			}
			next.isTitle = titleSyntax().MatchString(words) || noteSyntax().MatchString(words)
			g = append(g, next)
		}
	}
	return g
}

func (r gridRow) fits(header gridRow) bool {
	return r.extent <= len(header.cells) && len(r.cells) >= header.extent
}

func (r gridRow) hasValue() bool { return slices.ContainsFunc(r.filled, valueSyntax().MatchString) }

func (r gridRow) hasName(name string) bool {
	return slices.ContainsFunc(r.filled, func(cell string) bool { return strings.EqualFold(cell, strings.TrimSpace(name)) })
}

// hasUnnamedIndex reports whether the row starts with empty cells and has no others, like the header that pandas writes.
func (r gridRow) hasUnnamedIndex() bool {
	levels := len(r.cells) - len(r.filled)
	return levels > 0 && slices.Equal(r.cells[levels:], r.filled)
}

func isTitle(r gridRow) bool { return r.isTitle }

// below returns the rows under row i, up to the first gap or footer.
func (g grid) below(i int) grid {
	rows := g[i+1:]
	for n, r := range rows {
		if n > 0 && (r.afterGap || r.isFooter) {
			return rows[:n]
		}
	}
	return rows
}

func (g grid) count(f func(gridRow) bool) (n int) {
	for _, r := range g {
		if f(r) {
			n++
		}
	}
	return n
}

// startsTable reports whether row i has several cells, and most rows below it have as many.
func (g grid) startsTable(i int) bool {
	if len(g[i].filled) < 2 || g[i].isProse && g[i].isTitle {
		return false
	}
	rows := g.below(i)
	return 2*rows.count(func(r gridRow) bool { return r.fits(g[i]) }) > len(rows)
}

// namesValues reports whether row i has only text, and one of its cells stands above a column of numbers or dates.
func (g grid) namesValues(i int) bool {
	if g[i].hasValue() {
		return false
	}
	rows := g.below(i)
	for c, name := range g[i].cells {
		isValue := func(r gridRow) bool { return c < len(r.cells) && valueSyntax().MatchString(r.cells[c]) }
		isText := func(r gridRow) bool { return c < len(r.cells) && !isValue(r) && !nullSyntax.MatchString(r.cells[c]) }
		if !nullSyntax.MatchString(name) && !slices.ContainsFunc(rows, isText) && slices.ContainsFunc(rows, isValue) {
			return true
		}
	}
	return false
}

// A layout holds a sample's grid for each separator that the file can have.
type layout []grid

func (f *file) newLayout(sample []byte, end error, separator byte) (l layout) {
	if end != io.EOF {
		sample = sample[:bytes.LastIndexAny(sample, "\r\n")+1]
	}
	if separator != 0 {
		return layout{parseGrid(sample, separator, f.line)}
	}
	for _, separator := range []byte(separators) {
		l = append(l, parseGrid(sample, separator, f.line))
	}
	// A line of separators is blank, whichever separator divides the other lines.
	for i, g := range l {
		l[i] = slices.DeleteFunc(g, func(r gridRow) bool {
			return strings.Trim(strings.Join(r.filled, ""), separators+`" `) == ""
		})
	}
	return l
}

// hasTable reports whether the sample has a table of several columns.
func (l layout) hasTable() bool {
	for _, g := range l {
		for i := range g {
			if g.startsTable(i) && (i == 0 || !g[i].hasValue()) {
				return true
			}
		}
	}
	return false
}

// isCleanColumn reports whether the sample is a correct CSV file of one column.
func (l layout) isCleanColumn() bool {
	return len(l[0]) > 0 && !strings.ContainsAny(l[0][0].text, separators) &&
		!slices.ContainsFunc(l[0], func(r gridRow) bool { return len(r.cells) > 1 })
}

// isRowElsewhere reports whether a grid other than l[own] has the line as a row below a header.
func (l layout) isRowElsewhere(own int, line int64) bool {
	for n, g := range l {
		i := g.count(func(r gridRow) bool { return r.line <= line }) - 1 // the line can be inside a quoted cell
		for above := 0; n != own && above < i; above++ {
			h := g[above]
			if len(h.filled) > 1 && (g[i].fits(h) || !h.isProse && !h.isTitle && g.startsTable(above) && len(g.below(above)) > i) {
				return true
			}
		}
	}
	return false
}

// betterHeader returns the first of the rows that have the best claim to be the header instead of the first row.
func (l layout) betterHeader(key string) (header gridRow, best verdict) {
	hasTable, isColumn := l.hasTable(), l.isCleanColumn()
	for n, g := range l {
		for i := 1; i < min(len(g), maxAbove); i++ {
			c := newCandidate(g, i, key)
			c.judged = c.judge(hasTable)
			v := c.weigh()
			if v == maybe && isColumn && !g[i].afterGap && !g.namesValues(i) && !slices.ContainsFunc(g[:i], isTitle) {
				v = unlikely // the values of the column may be lists
			}
			if (v > best || v == best && g[i].line < header.line) && !l.isRowElsewhere(n, g[i].line) {
				header, best = g[i], v
			}
		}
	}
	return header, best
}

// checkSingleColumn refuses a table of one column if commas would divide its title or its rows.
func (f *file) checkSingleColumn(byCommas grid) error {
	if first := byCommas[0]; first.isProse && first.isTitle && len(byCommas) > 1 && !strings.ContainsAny(byCommas[1].text, separators) {
		return fmt.Errorf("%s: line %d looks like a title: give the number of lines above the header with --skip-lines", f.name, first.line)
	}
	if strings.ContainsAny(byCommas[0].text, separators) {
		return nil
	}
	for _, r := range byCommas {
		if r.extent > 1 && !r.isFooter {
			return fmt.Errorf("%s: line %d has one column, but line %d has commas: skip a title with --skip-lines, "+
				"or keep the commas in one column with --separator tab", f.name, byCommas[0].line, r.line)
		}
	}
	return nil
}

// skipTitles reads up to the header, and reports the lines above it. If the header is in doubt, it warns or fails.
// separator is 0 if it is unknown.
func (f *file) skipTitles(separator byte) error {
	sample, end := f.sample(patience)
	l := f.newLayout(sample, end, separator)
	if end == errIdle && !l.hasTable() && len(l[0]) > 0 && !l[0][0].hasName(f.Keys.Column) {
		sample, end = f.sample(longPatience)
		l = f.newLayout(sample, end, separator)
	}
	for isBelowTitle := false; ; isBelowTitle = true {
		header, v := l.betterHeader(f.Keys.Column)
		if len(l[0]) == 0 {
			return nil
		}
		if v == no && f.Keys.Column == "" && l.isOneColumnOfText() {
			f.warn(LineRange{File: f.name, Line: l[0][0].line}, "%.60q is read as the header of the only column; "+
				"--skip-lines %d skips it as a title, and --skip-lines %d ends this warning", l[0][0].text, l[0][0].line, l[0][0].line-1)
		}
		switch first := l[0][0]; {
		case v == no && separator != 0:
			return nil
		case v == no:
			return f.checkSingleColumn(l[0])
		case v == unlikely && !isBelowTitle:
			f.warn(LineRange{File: f.name, Line: first.line}, "read as the header, although line %d (%.60q) may be one; "+
				"--skip-lines %d starts there, and --skip-lines %d ends this warning", header.line, header.text, header.line-1, first.line-1)
			return nil
		case v != yes:
			return fmt.Errorf("%s: the header can be line %d (%.60q) or line %d (%.60q): "+
				"give the number of lines above it, such as --skip-lines %d or --skip-lines %d",
				f.name, first.line, first.text, header.line, header.text, first.line-1, header.line-1)
		}
		for f.line < header.line && f.hasMore() {
			at := f.here()
			var line []byte
			for c, ok := f.next(); ok && c != '\n'; c, ok = f.next() {
				line = append(line, c)
			}
			if line = bytes.Trim(line, separators+`" `); len(line) > 0 {
				f.leaveOut(at, line, "it is above the header; --skip-lines chooses another header")
			}
		}
		for i, g := range l {
			l[i] = g[g.count(func(r gridRow) bool { return r.line < header.line }):]
		}
	}
}

// isOneColumnOfText reports whether nothing in the rows can tell a title from the header.
func (l layout) isOneColumnOfText() bool {
	isDivided := func(g grid) bool { return len(g) < 3 || len(g[0].cells) > 1 || len(g[1].cells) > 1 }
	return !slices.ContainsFunc(l, isDivided) && !l[0][1].hasValue()
}
