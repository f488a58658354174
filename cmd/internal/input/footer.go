package input

import (
	"bytes"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"shardstream/internal/lazy"
)

// These bound the rows that wait for the end of the table.
const (
	maxFooterRows = 100
	maxFooterRow  = 16 << 10 // bytes
)

var (
	totalSyntax = regexp.MustCompile(`(?i)^((grand |sub-? ?)?totals?|sum|(gesamt|zwischen)?summe|gesamt|` +
		`totale|totaal|合計|合计|итого)(:| \(.*\))?$`)
	unitsSyntax = regexp.MustCompile(`^([- ]|\[[^\]\d"]+\]|\([^)\d]+\))+$`) // the cells of a row, joined
	partSyntax  = regexp.MustCompile(`(?i)^(sub|zwischen)`)
	// "# of items" is a name, and no comment.
	noteSyntax = lazy.Regexp(`(?i)^(# ([^o]|o[^f]|of\S)|\x60{3}|\*+ ?\pL|©|copyright |confidential\b|` +
		`(sources?|notes?|quelle|stand|filters?|totals?( \w+)?|rows):|` +
		`(report )?(generated|exported|printed|created|downloaded)(:| (on|at|by|from|with):? \S| \d)|end of (report|file|data)|page \d|` +
		`\(?\d+ (rows?|records?)\b)`)
)

// A body reads the rows below a header. It holds back rows that look like a footer, until it knows whether data follows.
type body struct {
	*file
	header   *header
	columns  []column
	rows     int  // of data
	spaced   int  // rows of data that follow a blank row
	afterGap bool // the previous row is blank
	footer   []footerRow
}

type footerRow struct {
	row
	raw    []byte
	what   string
	isData bool // the row is stored even if the table ends here
}

// A column sums up the rows of data so far.
type column struct {
	hasText, hasEmpty, hasNumber bool
	isQuestioned                 bool
	sum, part                    amount // part starts after the last subtotal
}

func (c column) isNumeric() bool { return c.hasNumber && !c.hasText }

// An amount is a number read with a decimal point, and read with a decimal comma.
type amount [2]float64

// parseAmount reads a number leniently. It serves only to recognize sums, and never changes a record.
func parseAmount(cell []byte) (a amount, ok bool) {
	digits, sign := 0.0, 1.0
	var scale amount
	for _, c := range string(cell) {
		switch {
		case '0' <= c && c <= '9':
			digits, ok = 10*digits+float64(c-'0'), true
			scale = amount{10 * scale[0], 10 * scale[1]}
		case c == '.':
			scale[0] = 1
		case c == ',':
			scale[1] = 1
		case c == '-' || c == '−' || c == '(':
			sign = -1
		case ok && (c == 'e' || c == 'E'):
			n, err := strconv.ParseFloat(strings.Replace(string(cell), ",", ".", 1), 64)
			return amount{n, n}, err == nil
		case unicode.IsLetter(c):
			return a, false
		}
	}
	return amount{sign * digits / max(1, scale[0]), sign * digits / max(1, scale[1])}, ok
}

func (a amount) plus(b amount) amount { return amount{a[0] + b[0], a[1] + b[1]} }

func (a amount) equals(b amount) bool {
	return a[0] != 0 && (math.Abs(a[0]-b[0]) < 0.006 || math.Abs(a[1]-b[1]) < 0.006)
}

// add takes a row that is well formed and not blank. raw is the row as written.
func (b *body) add(r *row, raw []byte) error {
	what := b.classify(r)
	isData := (what == aTotal || what == aSubtotal) && b.isStatedData(r)
	if b.afterGap && what == "" {
		b.spaced++
	}
	b.afterGap = false
	switch what {
	case aSubtotal:
		for i := range b.columns {
			b.columns[i].part = amount{}
		}
		if isData {
			if err := b.resume(); err != nil {
				return err
			}
			return b.keepTotal(r, raw)
		}
		fallthrough
	case aRule:
		b.leaveOutRow(r.LineRange, raw, what)
		return nil
	case aTotal, aNote:
		if len(b.footer) < maxFooterRows {
			held := row{r.LineRange, slices.Clone(r.text), slices.Clone(r.ends)}
			b.footer = append(b.footer, footerRow{held, slices.Clone(raw), what, isData})
			return nil
		}
	}
	if err := b.resume(); err != nil {
		return err
	}
	b.measure(r)
	return b.acceptRow(b.header, r, raw)
}

// addBad takes a row that readRow has refused.
func (b *body) addBad(at LineRange, cause error) error {
	if err := b.resume(); err != nil {
		return err
	}
	if cause == errLong {
		return b.refuseLong(at)
	}
	return b.refuse(at, cause)
}

func (b *body) measure(r *row) {
	b.rows++
	for i := range min(len(r.ends), len(b.columns)) {
		if c, cell := &b.columns[i], r.cell(i); len(cell) == 0 {
			c.hasEmpty = true
		} else if a, ok := parseAmount(cell); ok {
			c.sum, c.part, c.hasNumber = c.sum.plus(a), c.part.plus(a), true
			b.questionNumber(r.LineRange, i, cell)
		} else {
			c.hasText = true
		}
	}
}

// resume yields the rows that looked like a footer, because the table continues.
func (b *body) resume() error {
	for _, r := range b.footer {
		b.warn(r.LineRange, "read as a row, although it looks like %s, because the table does not end here", r.what)
		b.measure(&r.row)
		if err := b.acceptRow(b.header, &r.row, r.raw); err != nil {
			return err
		}
	}
	b.footer = nil
	return nil
}

// end yields the footer's rows that are data, and reports the others.
func (b *body) end() error {
	for _, r := range b.footer {
		if !r.isData {
			b.leaveOutRow(r.LineRange, r.raw, r.what)
		} else if err := b.keepTotal(&r.row, r.raw); err != nil {
			return err
		}
	}
	return nil
}

// isStatedData reports whether the user has named columns, and a row continues the table that they describe. Such
// a row is data even if it adds up, because a metric can be called total.
func (b *body) isStatedData(r *row) bool {
	namesColumns := len(b.Table.Columns) > 0 || b.header.key >= 0
	followsData := !b.isAfterRareGap() && (len(b.footer) == 0 || b.footer[len(b.footer)-1].isData)
	first, _, hasHole := b.survey(r)
	isComplete := !hasHole && len(r.ends) >= b.header.required
	return namesColumns && !b.Table.SkipTotals && followsData && isComplete && !b.columns[first].isNumeric()
}

// keepTotal yields a row without adding it to the sums, so that a later total still adds up.
func (b *body) keepTotal(r *row, raw []byte) error {
	b.warn(r.LineRange, "read as a row, although it looks like a total; --skip-totals leaves it out, and --all-rows ends this warning")
	return b.acceptRow(b.header, r, raw)
}

// isAfterRareGap reports whether a blank row sets the next row apart. Some files have a gap before each row.
func (b *body) isAfterRareGap() bool { return b.afterGap && b.spaced < max(1, b.rows) }

// survey returns the index of a row's first filled cell, and the number of filled cells. A hole is an empty cell in
// a column that had none.
func (b *body) survey(r *row) (first, filled int, hasHole bool) {
	for i := range max(len(r.ends), b.header.required) {
		if i >= len(r.ends) || len(bytes.TrimSpace(r.cell(i))) == 0 {
			hasHole = hasHole || i < b.header.required && !b.columns[i].hasEmpty
		} else if filled++; filled == 1 {
			first = i
		}
	}
	return first, filled, hasHole
}

func (b *body) leaveOutRow(at LineRange, raw []byte, what string) {
	b.leaveOut(at, raw, "it looks like "+what+"; --all-rows reads it as a row")
}

// countSums counts the numbers from the given cell on that are the sum of their column, and the others. A row with text has neither.
func (b *body) countSums(r *row, from int) (sums, others int) {
	for i := from; i < min(len(r.ends), len(b.columns)); i++ {
		switch a, ok := parseAmount(r.cell(i)); {
		case !ok && !nullSyntax.Match(bytes.TrimSpace(r.cell(i))):
			return 0, 0
		case a.equals(b.columns[i].sum) || a.equals(b.columns[i].part):
			sums++
		case ok && a != b.columns[i].sum:
			others++
		}
	}
	return sums, others
}

func (b *body) hasSum(r *row, from int) bool {
	sums, _ := b.countSums(r, from)
	return sums > 0
}
