package input

import (
	"slices"
	"strings"

	"shardstream/internal/lazy"
)

// This file helps checkHeader to notice a CSV file without a header, whose first row looks like the rows below it.

var (
	emailAddress = lazy.Regexp(`^[^@\s]+@[^@\s]+\.\pL+$`)
	location     = lazy.Regexp(`^(\w+://|/\w)\S*$`)
	identifier   = lazy.Regexp(`^(?:[^\s\d]*\d+[^\s\d]+){2}\S*\d\S*$`) // has three groups of digits, as in a UUID or a hash
	monthOrDay   = lazy.Regexp(`\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun)\b`)
	number       = lazy.Regexp(`\d+([.,]\d+)*`)
)

// A shape is what the values of one column usually have in common.
type shape struct {
	kind kind
	text string // of a word, or of a template
}

type kind int

const (
	word     kind = iota // text without digits
	template             // text around numbers, as in "ORD-1001" or "$5.00"
	truth
	email
	link
	id
)

func shapeOf(cell string) shape {
	cell = strings.TrimSpace(cell)
	switch lower := strings.ToLower(cell); {
	case lower == "true" || lower == "false":
		return shape{kind: truth}
	case emailAddress().MatchString(cell):
		return shape{kind: email}
	case location().MatchString(cell):
		return shape{kind: link}
	case identifier().MatchString(cell):
		return shape{kind: id}
	case number().MatchString(cell):
		return shape{template, monthOrDay().ReplaceAllString(number().ReplaceAllString(lower, "0"), "0")}
	}
	return shape{word, cell}
}

// resembles reports whether a row looks like the rows below it, because a cell has the shape of others in its column. Without
// rows below it, the row counts as data if a cell is a truth value, an email address, a link or an id.
func (r row) resembles(below []row) bool {
	// Joined files repeat their header.
	below = slices.DeleteFunc(slices.Clone(below), func(b row) bool { return slices.Equal(b.cells, r.cells) })
	for i, cell := range r.cells {
		s, alike := shapeOf(cell), 0
		for _, b := range below {
			if i < len(b.cells) && shapeOf(b.cells[i]) == s {
				alike++
			}
		}
		switch {
		case s == shape{}: // an empty cell
		case s.kind == word && alike < 2: // one value can equal its column's name by chance
		case alike > 0, len(below) == 0 && s.kind != template:
			return true
		}
	}
	return false
}

// hasNumber reports whether a cell is a number or a date. Columns rarely have such names, so that is a sign of data.
func (r row) hasNumber() bool {
	return slices.ContainsFunc(r.cells, func(cell string) bool {
		return strings.ContainsAny(cell, "0123456789") && strings.Trim(cell, "0123456789+-.,:/ ") == ""
	})
}
