package input

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
)

// The kinds of rows that are no data.
const (
	aRule     = "a line under the header"
	aSubtotal = "a subtotal"
	aTotal    = "a total"
	aNote     = "a note"
)

// A rowRule decides what a row below the header is.
type rowRule struct {
	name    string
	example string // a file whose last row this rule decides
	applies func(rowFacts) bool
	kind    string            // "" for data
	warn    func(*body, *row) // for data that may be something else; optional
}

// rowRules tell data from totals and notes. The first rule that applies decides. A word alone never makes a row a
// total or a note, because a customer can be called Total.
var rowRules = []rowRule{
	// The first row below the header.
	{
		name:    "dashes under the header",
		example: "item,n\n---,---",
		applies: func(r rowFacts) bool {
			return r.isFirstRow() && r.body.header.isInFile && len(r.body.columns) > 1 && (r.isShort || !r.hasHole) && isRule(r.row)
		},
		kind: aRule,
	},
	{
		name:    "units under the header",
		example: "item,weight\n-,[kg]",
		applies: func(r rowFacts) bool { return r.isFirstRow() && unitsSyntax.Match(r.row.text) },
		warn:    (*body).warnOfUnits,
	},

	// Rows whose label is a number.
	{
		name:    "sum without a name",
		example: "item,n\na,1\nb,2\nc,3\n,6",
		applies: func(r rowFacts) bool {
			return r.isNumber && r.first > 0 && r.hasHole && r.body.rows > 2 && r.body.hasSum(r.row, r.first)
		},
		warn: (*body).warnOfTotal,
	},
	{
		name:    "any other number",
		example: "id,item\n1,a\n2,b",
		applies: func(r rowFacts) bool { return r.isNumber },
	},

	// Rows whose label is a word for a total.
	{
		name:    "subtotal that adds up",
		example: "item,n\na,5\nb,6\nSubtotal,11",
		applies: func(r rowFacts) bool { return r.hasTotalLabel && r.addsUp() && partSyntax.Match(r.label) },
		kind:    aSubtotal,
	},
	{
		name:    "total that adds up",
		example: "item,n\na,5\nb,6\nTotal,11",
		applies: func(r rowFacts) bool { return r.hasTotalLabel && r.addsUp() },
		kind:    aTotal,
	},
	{
		name:    "total in a column of numbers",
		example: "id,n\n1,5\n2,6\n\nTotal,99",
		applies: func(r rowFacts) bool {
			return r.hasTotalLabel && r.isMisplaced && (r.isApart || r.isShort || r.hasHole && r.hasNumberThatIsNoSum())
		},
		kind: aTotal,
	},
	{
		name:    "any other word for a total",
		example: "brand,n\nShell,5\nBP,6\nTotal,7",
		applies: func(r rowFacts) bool { return r.hasTotalLabel },
		warn:    (*body).warnOfTotal,
	},

	// Rows that stay data, even if a later rule would take them for a note.
	{
		name:    "sum whose label starts with Total",
		example: "item,n\na,5\nb,6\nTotal sales,11",
		applies: func(r rowFacts) bool {
			return r.body.rows > 1 && r.startsWithTotal() && !r.hasNoteLabel() && r.body.hasSum(r.row, r.first+1)
		},
		warn: (*body).warnOfTotal,
	},
	{
		name:    "header of another table",
		example: "item,n\na,5\n\ncity,people",
		applies: func(r rowFacts) bool { return r.isApart && r.filled > 1 && !r.hasNoteLabel() && r.namesNumbers() },
		warn:    (*body).warnOfHeader,
	},
	{
		name:    "three or more filled cells",
		example: "item,n,color\na,5,red\n\nNote: new,6,blue",
		applies: func(r rowFacts) bool { return r.filled > 2 && !r.isShort },
	},
	{
		name:    "same shape as the rows above",
		example: "item,n\na,5\nNote: new,6",
		applies: func(r rowFacts) bool { return !r.isApart && !r.hasHole && !r.isMisplaced },
	},

	// Rows whose label starts like a note.
	{
		name:    "note with the wrong number of cells",
		example: "item,n\na,5\nSource: ERP",
		applies: func(r rowFacts) bool { return r.hasNoteLabel() && (r.isShort || r.isLong() && !r.hasHole) },
		kind:    aNote,
	},
	{
		name:    "note apart from the table",
		example: "item,n\na,5\n\nSource: ERP,",
		applies: func(r rowFacts) bool {
			return r.hasNoteLabel() && !r.isFirstRow() && r.isApart && (r.isLabelAlone() || r.isMisplaced)
		},
		kind: aNote,
	},
	{
		name:    "note in a column of numbers",
		example: "id,n\n1,5\nSource: ERP,",
		applies: func(r rowFacts) bool {
			return r.hasNoteLabel() && !r.isFirstRow() && r.isLabelAlone() && r.isMisplaced && r.hasHole
		},
		kind: aNote,
	},
	{
		name:    "any other start of a note",
		example: "item,n\na,5\nNote: new,",
		applies: func(r rowFacts) bool { return r.hasNoteLabel() },
		warn:    (*body).warnOfNote,
	},

	// A single cell apart from the table, with any text.
	{
		name:    "phrase in a column of numbers",
		example: "id,n\n1,5\n\nPreliminary figures,",
		applies: func(r rowFacts) bool { return r.isLoneCell() && r.words() > 1 && r.isMisplaced },
		kind:    aNote,
	},
	{
		name:    "sentence in a short row",
		example: "item,n\na,5\n\nAll prices include tax",
		applies: func(r rowFacts) bool { return r.isLoneCell() && r.words() > 3 && r.isShort },
		kind:    aNote,
	},
	{
		name:    "any other single cell",
		example: "name,n\nBob,5\n\nAnn Smith,",
		applies: func(r rowFacts) bool { return r.isLoneCell() },
		warn:    (*body).warnOfNote,
	},

	{
		name:    "any other row",
		example: "item,n\na,5\nb,",
		applies: func(rowFacts) bool { return true },
	},
}

// classify returns the kind of a row, or "" for data. It warns of data that may be something else.
func (b *body) classify(r *row) string {
	if b.Table.AllRows || len(r.text) > maxFooterRow {
		return ""
	}
	facts, ok := b.factsOf(r)
	if !ok {
		return ""
	}
	rule := decidingRowRule(facts)
	if rule.warn != nil {
		rule.warn(b, r)
	}
	return rule.kind
}

func decidingRowRule(r rowFacts) *rowRule {
	for i := range rowRules {
		if rowRules[i].applies(r) {
			return &rowRules[i]
		}
	}
	panic("input: the last row rule must always apply")
}

func (b *body) warnOfUnits(r *row) {
	b.warn(r.LineRange, "read as a row, although it may hold units; to leave it out, give --skip-lines %d and --columns", r.Last)
}

func (b *body) warnOfTotal(r *row) {
	b.warn(r.LineRange, "read as a row, although it may be a total")
}

func (b *body) warnOfHeader(r *row) {
	b.warn(r.LineRange, "read as a row, although it may be the header of another table")
}

func (b *body) warnOfNote(r *row) {
	b.warn(r.LineRange, "read as a row, although it may be a note")
}

// rowFacts holds what the rules know of a row. Each row pays for the fields, so the costly facts are methods.
type rowFacts struct {
	body   *body
	row    *row
	label  []byte // the first filled cell
	first  int    // the index of the label
	filled int    // the number of filled cells

	isNumber      bool // the label is a number
	isMisplaced   bool // the label is text in a column of numbers
	hasTotalLabel bool // the label is a word for a total, and there are rows to add up
	hasHole       bool // a cell is empty in a column that had no empty cell
	isApart       bool // the row follows a rare blank row, or a row that looks like a footer
	isShort       bool // the row lacks cells for named columns
}

// factsOf returns the facts of a row. ok is false if the row has text only beyond the last column.
func (b *body) factsOf(r *row) (facts rowFacts, ok bool) {
	first, filled, hasHole := b.survey(r)
	if first >= len(b.columns) {
		return rowFacts{}, false
	}
	label := bytes.TrimSpace(r.cell(first))
	_, isNumber := parseAmount(label)
	return rowFacts{
		body: b, row: r, label: label, first: first, filled: filled,
		isNumber:      isNumber,
		isMisplaced:   !isNumber && b.columns[first].isNumeric(),
		hasTotalLabel: !isNumber && b.rows > 0 && mayBeTotal(label) && totalSyntax.Match(label),
		hasHole:       hasHole,
		isApart:       b.isAfterRareGap() || len(b.footer) > 0,
		isShort:       len(r.ends) < b.header.required,
	}, true
}

// isFirstRow reports whether no row of data precedes the row.
func (r rowFacts) isFirstRow() bool { return r.body.rows == 0 }

// isLong reports whether the row has more cells than the header.
func (r rowFacts) isLong() bool { return len(r.row.ends) > len(r.body.columns) }

// isLoneCell reports whether the row is apart from the table, and has one filled cell where data has more.
func (r rowFacts) isLoneCell() bool { return r.isApart && r.filled == 1 && r.hasHole }

// isLabelAlone reports whether the label is the only filled cell, or introduces the others with a colon.
func (r rowFacts) isLabelAlone() bool { return r.filled == 1 || bytes.HasSuffix(r.label, []byte(":")) }

func (r rowFacts) hasNoteLabel() bool { return noteSyntax().Match(r.label) }

func (r rowFacts) words() int { return len(bytes.Fields(r.label)) }

func (r rowFacts) startsWithTotal() bool {
	const prefix = "total "
	return len(r.label) > len(prefix) && bytes.EqualFold(r.label[:len(prefix)], []byte(prefix))
}

// addsUp reports whether a number after the label is the sum of its column. One sum can be chance, so the row must
// also differ from data in its shape, or have only sums of several rows.
func (r rowFacts) addsUp() bool {
	sums, others := r.body.countSums(r.row, r.first+1)
	return sums > 0 && (r.isApart || r.isMisplaced || r.isShort || r.body.rows > 1 && others == 0)
}

func (r rowFacts) hasNumberThatIsNoSum() bool {
	_, others := r.body.countSums(r.row, r.first+1)
	return others > 0
}

// namesNumbers reports whether the row has no number, but has a new name in a column that had only numbers.
func (r rowFacts) namesNumbers() (found bool) {
	columns, names := r.body.columns, r.body.header.names
	for i, cell := range r.row.trimmedCells()[:min(len(r.row.ends), len(columns))] {
		if valueSyntax().MatchString(cell) {
			return false
		}
		found = found || columns[i].isNumeric() && !nullSyntax.MatchString(cell) && cell != names[i]
	}
	return found
}

// mayBeTotal spares most rows the regular expression.
func mayBeTotal(label []byte) bool {
	return len(label) > 2 && (label[0] > unicode.MaxASCII || strings.IndexByte("gstzGSTZ", label[0]) >= 0)
}

func isRule(r *row) bool {
	return bytes.Contains(r.text, []byte("---")) && ruleSyntax.Match(r.text) && !slices.Contains(r.trimmedCells(), "-")
}
