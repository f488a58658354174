package input

import (
	"slices"
	"strings"
)

// A candidate is a row that may be the header instead of the first row. Its methods are the facts that the header
// rules use.
type candidate struct {
	grid   grid
	index  int     // of the row in the grid; at least 1
	row    gridRow // grid[index]
	first  gridRow // grid[0]
	key    string  // the name of the partition key's column, or empty
	judged verdict // the result of judge, for weigh
}

func newCandidate(g grid, index int, key string) candidate {
	return candidate{grid: g, index: index, row: g[index], first: g[0], key: key}
}

func (c candidate) above() grid { return c.grid[:c.index] }

func (c candidate) allAbove(f func(gridRow) bool) bool { return c.above().count(f) == c.index }

func (c candidate) isLast() bool { return c.index+1 == len(c.grid) }

func (c candidate) startsTable() bool { return c.grid.startsTable(c.index) }

func (c candidate) namesValues() bool { return c.grid.namesValues(c.index) }

func (c candidate) repeatsFirst() bool { return slices.Equal(c.row.filled, c.first.filled) }

func (c candidate) isBelowTitle() bool { return slices.ContainsFunc(c.above(), isTitle) }

func (c candidate) isBelowOnlyTitles() bool { return c.allAbove(isTitle) }

// isApart reports whether a blank row precedes the candidate, and none follows it.
func (c candidate) isApart() bool {
	return c.row.afterGap && (c.isLast() || !c.grid[c.index+1].afterGap)
}

// isWidest reports whether the candidate has more filled cells than each row above it.
func (c candidate) isWidest() bool {
	return c.allAbove(func(r gridRow) bool { return len(r.filled) < len(c.row.filled) })
}

// isBelowNotes reports whether each row above the candidate is a single cell, a sentence, a pair such as
// "Account:,Main", or a title with another number of cells.
func (c candidate) isBelowNotes() bool {
	return c.allAbove(func(r gridRow) bool {
		isPair := len(r.filled) == 2 && strings.HasSuffix(r.filled[0], ":") && !strings.HasSuffix(r.filled[1], ":")
		return len(r.filled) == 1 || r.isProse && !c.row.isProse || isPair || r.isTitle && !c.row.fits(r)
	})
}

// isBelowPreamble reports whether the rows above the candidate are notes, and have another shape than it has.
func (c candidate) isBelowPreamble() bool {
	return c.isBelowNotes() && (c.isWidest() || !c.row.fits(c.first))
}

// startsEmptyTable reports whether the candidate can be the header of a report that has titles but no rows.
func (c candidate) startsEmptyTable() bool {
	return c.isLast() && len(c.row.filled) > 1 && !c.row.isProse && c.isBelowNotes() && c.isBelowOnlyTitles()
}

// isFirstWithKey reports whether the candidate names the key column, and no row above it does.
func (c candidate) isFirstWithKey() bool {
	hasKey := func(r gridRow) bool { return r.hasName(c.key) }
	return hasKey(c.row) && !slices.ContainsFunc(c.above(), hasKey)
}

// mostFitFirst reports whether the first row could be the header of most rows from the candidate on.
func (c candidate) mostFitFirst() bool {
	rows := c.grid[c.index:]
	return 2*rows.count(func(r gridRow) bool { return r.fits(c.first) }) > len(rows)
}

// allFitFirst reports whether the first row could be the header of all rows but footers.
func (c candidate) allFitFirst() bool {
	return !slices.ContainsFunc(c.grid, func(r gridRow) bool { return !r.fits(c.first) && !r.isFooter })
}

// isPlainRow reports whether the file is rectangular, and nothing but its width suggests that the candidate is the header.
func (c candidate) isPlainRow() bool {
	return c.allFitFirst() && !c.isBelowTitle() && !c.isApart() && !c.namesValues() && !c.isFirstWithKey()
}

// isFirstSparse reports whether the first row has at most half as many filled cells as the candidate, or has fewer
// and starts with a label such as "Account:".
func (c candidate) isFirstSparse() bool {
	first, own := len(c.first.filled), len(c.row.filled)
	return 2*first <= own || first < own && strings.HasSuffix(c.first.filled[0], ":")
}

// titleSigns counts the signs that the first row is a title.
func (c candidate) titleSigns() (n int) {
	signs := []bool{
		c.isFirstSparse(),
		c.isFirstSparse() && len(c.first.cells) > 2,
		c.first.isProse,
		c.first.isTitle,
		noteSyntax().MatchString(c.first.text),
		c.index > 1 && c.grid[1].isTitle,
		c.row.afterGap,
		c.namesValues(),
	}
	for _, sign := range signs {
		if sign {
			n++
		}
	}
	return n
}
