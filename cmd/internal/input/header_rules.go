package input

import (
	"slices"
	"strings"
)

// A verdict says whether a row below the first one is the header.
type verdict int

const (
	no       verdict = iota
	unlikely         // the first row stays the header, with a warning
	maybe            // the user must choose
	yes
)

// A headerRule gives its verdict on a candidate for the header. In each table of rules, the first one that applies decides.
type headerRule struct {
	name    string
	example string // a file that is read with --key-column id; "> " marks the candidate that this rule decides
	applies func(candidate) bool
	verdict verdict
}

func decidingHeaderRule(rules []headerRule, c candidate) *headerRule {
	for i := range rules {
		if rules[i].applies(c) {
			return &rules[i]
		}
	}
	panic("input: the last header rule must always apply")
}

// judge decides whether the candidate looks like a header. hasTable says that the sample has a table of several
// columns. Even without one, the last row can be the header of an empty table.
func (c candidate) judge(hasTable bool) verdict {
	if hasTable {
		return decidingHeaderRule(tableRules, c).verdict
	}
	v := decidingHeaderRule(singleColumnRules, c).verdict
	if c.isLast() {
		v = max(v, decidingHeaderRule(tableRules, c).verdict)
	}
	return v
}

// weigh corrects the verdict of judge by the first row's own claim to be the header.
func (c candidate) weigh() verdict { return decidingHeaderRule(firstRowRules, c).verdict }

// tableRules judge a candidate for the header of several columns.
var tableRules = []headerRule{
	// Rows that can't be the header.
	{
		name:    "not set off from the rows above",
		example: "name,n\n> Ann,5\nBob,6",
		applies: func(c candidate) bool { return !c.isWidest() && !c.isBelowNotes() && !c.isApart() },
		verdict: no,
	},
	{
		name:    "row of a table with an unnamed index",
		example: ",color\n\n> tea,green\nmilk,white",
		applies: func(c candidate) bool {
			return c.first.hasUnnamedIndex() && (len(c.first.cells) == 2 || c.isPlainRow())
		},
		verdict: no,
	},
	{
		name:    "repeats the first row",
		example: "name,n\n\n> name,n\nAnn,5",
		applies: func(c candidate) bool { return c.repeatsFirst() },
		verdict: no,
	},
	{
		name:    "starts no table",
		example: "Sales report\n> March\nname,n\nAnn,5",
		applies: func(c candidate) bool { return !c.startsEmptyTable() && !c.startsTable() },
		verdict: no,
	},

	{
		name:    "first row that names the key column",
		example: "Customers\n> id,name\na,Ann",
		applies: func(c candidate) bool { return c.isFirstWithKey() && (c.isBelowNotes() || c.isWidest()) },
		verdict: yes,
	},

	// Rows with a number or a date.
	{
		name:    "value below notes",
		example: "Sales report\n> country,2025\nItaly,high\nSpain,low",
		applies: func(c candidate) bool {
			return c.row.hasValue() && c.isBelowNotes() && (c.isBelowTitle() && c.isWidest() || !c.mostFitFirst())
		},
		verdict: maybe,
	},
	{
		name:    "any other value",
		example: "name,n\nAnn,5\n\n> Bob,6\nEve,7",
		applies: func(c candidate) bool { return c.row.hasValue() },
		verdict: no,
	},

	// Rows below a preamble: notes that have another shape than the candidate.
	{
		name:    "names of values below a preamble",
		example: "Customers\n> name,n\nAnn,5",
		applies: func(c candidate) bool { return c.isBelowPreamble() && c.namesValues() },
		verdict: yes,
	},
	{
		name:    "gap below a preamble of one line",
		example: "Customers\n\n> name,city\nAnn,Rome",
		applies: func(c candidate) bool { return c.isBelowPreamble() && c.isApart() && !c.row.isProse && c.index == 1 },
		verdict: yes,
	},
	{
		name:    "preamble of titles",
		example: "Sales report\n> name,city\nAnn,Rome",
		applies: func(c candidate) bool { return c.isBelowPreamble() && c.isBelowOnlyTitles() },
		verdict: yes,
	},
	{
		name:    "preamble that may be a title",
		example: "Customers\n> name,city\nAnn,Rome",
		applies: func(c candidate) bool {
			return c.isBelowPreamble() && (c.row.fits(c.first) || !c.mostFitFirst() || c.isBelowTitle())
		},
		verdict: maybe,
	},
	{
		name:    "preamble that most rows fit",
		example: "tags\n> a,b\nc,d\n\ne\nf\ng",
		applies: func(c candidate) bool { return c.isBelowPreamble() },
		verdict: no,
	},

	// Rows below notes that have the shape of the table.
	{
		name:    "names of values set off from notes",
		example: "Account:,Main\n\n> name,n\nAnn,5",
		applies: func(c candidate) bool {
			return c.isBelowNotes() && c.namesValues() && (c.isApart() || c.isBelowTitle())
		},
		verdict: yes,
	},
	{
		name:    "text set off from notes",
		example: "Account:,Main\n\n> name,city\nAnn,Rome",
		applies: func(c candidate) bool { return c.isBelowNotes() && (c.isApart() || c.isBelowTitle()) },
		verdict: maybe,
	},

	// Rows below any other rows.
	{
		name:    "names of values",
		example: "Account,Main\n\n> name,n\nAnn,5",
		applies: func(c candidate) bool {
			return c.namesValues() && (c.isWidest() || c.isBelowNotes() || len(c.row.filled) >= len(c.first.filled))
		},
		verdict: maybe,
	},
	{
		name:    "start of a wider table",
		example: "Account,Main\n> name,city,country\nAnn,Rome,Italy",
		applies: func(c candidate) bool { return c.isWidest() && (c.isApart() || !c.mostFitFirst()) },
		verdict: maybe,
	},
	{
		name:    "any other row",
		example: "name,city\n\n> Ann,Rome\nBob,Oslo",
		applies: func(candidate) bool { return true },
		verdict: no,
	},
}

// singleColumnRules judge a candidate for the header of one column, where a title has the shape of a row.
var singleColumnRules = []headerRule{
	{
		name:    "first row names the key column",
		example: "id\n> a\nb",
		applies: func(c candidate) bool { return c.first.hasName(c.key) },
		verdict: no,
	},
	{
		name:    "several cells",
		example: "tags\n> a,b\nc\nd",
		applies: func(c candidate) bool { return len(c.row.filled) > 1 },
		verdict: no,
	},
	{
		name:    "at or below a value",
		example: "n\n> 1\n2",
		applies: func(c candidate) bool { return slices.ContainsFunc(c.grid[1:c.index+1], gridRow.hasValue) },
		verdict: no,
	},
	{
		name:    "names the key column",
		example: "Customers\n> id\na",
		applies: func(c candidate) bool { return c.row.hasName(c.key) },
		verdict: yes,
	},
	{
		name:    "is a title itself",
		example: "Sales report\n> March 2026\nname\nAnn",
		applies: func(c candidate) bool { return c.row.isTitle },
		verdict: no,
	},
	{
		name:    "has no rows below it",
		example: "Sales report\n> name",
		applies: func(c candidate) bool { return c.isLast() },
		verdict: no,
	},
	{
		name:    "gap below titles",
		example: "Sales report\n\n> name\nAnn",
		applies: func(c candidate) bool { return c.row.afterGap && c.isBelowOnlyTitles() },
		verdict: yes,
	},
	{
		name:    "first row is a title",
		example: "Sales report\n> name\nAnn",
		applies: func(c candidate) bool { return c.first.isTitle },
		verdict: maybe,
	},
	{
		name:    "gap below a phrase",
		example: "Our customers\n\n> name\nAnn",
		applies: func(c candidate) bool { return c.index == 1 && c.isApart() && strings.Contains(c.first.filled[0], " ") },
		verdict: maybe,
	},
	{
		name:    "name of values near the top",
		example: "Customers\n> age\n31\n45",
		applies: func(c candidate) bool {
			return c.index <= 3 && (c.row.afterGap || len(c.grid.below(c.index)) > 1) && c.namesValues()
		},
		verdict: maybe,
	},
	{
		name:    "any other row",
		example: "name\n> Ann\nBob",
		applies: func(candidate) bool { return true },
		verdict: no,
	},
}

// firstRowRules weigh a judged candidate against the first row, and give the final verdict.
var firstRowRules = []headerRule{
	{
		name:    "second row names values too",
		example: "time,distance\n> s,m\n1,2\n3,4",
		applies: func(c candidate) bool {
			return c.judged == no && c.index == 1 && len(c.grid) > 3 && c.startsTable() && c.namesValues() && !c.repeatsFirst()
		},
		verdict: unlikely,
	},
	{
		name:    "judged no header",
		example: "name,n\n> Ann,5\nBob,6",
		applies: func(c candidate) bool { return c.judged == no },
		verdict: no,
	},
	{
		name:    "only the first row names the key column",
		example: "id,\n> name,n\nAnn,5",
		applies: func(c candidate) bool {
			return c.first.hasName(c.key) && !c.row.hasName(c.key) && (len(c.first.cells) == 1 || c.allFitFirst())
		},
		verdict: unlikely,
	},
	{
		name:    "judged the header",
		example: "Sales report\n> name,n\nAnn,5",
		applies: func(c candidate) bool { return c.judged == yes },
		verdict: yes,
	},
	{
		name:    "some row does not fit the first",
		example: "Customers\n> name,city\nAnn,Rome",
		applies: func(c candidate) bool { return !c.allFitFirst() },
		verdict: maybe,
	},

	// All rows fit the first, so one sign of a title is no reason to refuse the file.
	{
		name:    "first row is a full header",
		example: "Account,Main\n\n> name,n\nAnn,5",
		applies: func(c candidate) bool {
			return len(c.first.filled) > 1 && !c.isFirstSparse() && (!c.first.isProse || !c.first.isTitle)
		},
		verdict: unlikely,
	},
	{
		name:    "several signs of a title",
		example: "Customers,,\n> name,city,country\nAnn,Rome,Italy",
		applies: func(c candidate) bool { return c.titleSigns() > 1 },
		verdict: maybe,
	},
	{
		name:    "at most one sign of a title",
		example: "Customers,\n> name,city\nAnn,Rome",
		applies: func(candidate) bool { return true },
		verdict: unlikely,
	},
}
