package input

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"shardstream/internal/jsonscan"
	"shardstream/internal/text"
)

// columns turns the rows of a CSV file into JSON objects.
type columns struct {
	names []string // "" for a column without a name
	list  []column
}

type column struct {
	field           []byte    // a unique name as JSON, and a colon
	notation        *notation // nil leaves the cells as written
	isNumber, isKey bool
}

// newColumns gives each column a unique field name, and applies the options that name columns.
func (f *file) newColumns(at LineRange, names []string, separator rune) (*columns, error) {
	c, taken := new(columns), map[string]bool{}
	var fields []string
	for i, name := range names {
		name = strings.TrimSpace(name)
		base := cmp.Or(name, fmt.Sprintf("column_%d", i+1))
		field := base
		// A generated name must not equal the real name of any column, even of a later one.
		isTaken := func(field string) bool { return taken[field] || (field != name && len(findColumn(names, field)) > 0) }
		for n := 2; isTaken(field); n++ {
			field = fmt.Sprintf("%s_%d", base, n)
		}
		taken[field] = true
		fields = append(fields, field)
		c.names = append(c.names, name)
		c.list = append(c.list, column{field: append(jsonscan.AppendString(nil, field), ':'), isKey: i+1 == f.Keys.Field})
	}
	err := cmp.Or(
		c.update(func(c *column) { c.isKey = true }, f.Keys.Column),
		c.update(func(c *column) { c.notation = decimalComma }, f.Table.DecimalComma...),
		c.update(func(c *column) { c.notation = decimalPoint }, f.Table.DecimalPoint...),
		c.update(func(c *column) { c.isNumber = true }, f.Table.Numbers...),
	)
	if f.Keys.Field > len(names) {
		err = fmt.Errorf("--key-field %d, but the file has %s", f.Keys.Field, text.Plural(len(names), "column"))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	f.found(Found{Separator: string(separator), Columns: c.names, Fields: fields})
	return c, nil
}

// update changes the columns that the user has named. It ignores an empty name.
func (c *columns) update(change func(*column), names ...string) error {
	for _, name := range names {
		switch found := findColumn(c.names, name); {
		case name == "":
		case len(found) == 0:
			return fmt.Errorf("no column %q among %.60q; skip lines above the header with --skip-lines, "+
				"or name the columns of a file without a header with --columns", name, c.names[:min(len(c.names), 50)])
		case len(found) > 1:
			return fmt.Errorf("more than one column is called %q: rename them with --skip-lines and --columns", name)
		default:
			change(&c.list[found[0]])
		}
	}
	return nil
}

// findColumn returns the indexes of the cells that equal a name. It ignores case unless a cell is exactly equal.
func findColumn(cells []string, name string) []int {
	var exact, folded []int
	name = strings.TrimSpace(name)
	for i, cell := range cells {
		cell = strings.TrimSpace(cell)
		if cell == name {
			exact = append(exact, i)
		} else if strings.EqualFold(cell, name) {
			folded = append(folded, i)
		}
	}
	if len(exact) > 0 {
		return exact
	}
	return folded
}

// object returns a row that fits as a JSON object, and the cell of its key.
func (c *columns) object(cells []string) (object []byte, key string, err error) {
	object = []byte{'{'}
	for i, cell := range cells[:min(len(cells), len(c.list))] {
		column := &c.list[i]
		if cell, err = column.notation.plain(cell); err != nil {
			return nil, "", err
		}
		if column.isKey {
			key = cell
		}
		if cell == "" && c.names[i] == "" {
			continue
		}
		if len(object) > 1 {
			object = append(object, ',')
		}
		object = append(object, column.field...)
		switch number := strings.TrimSpace(cell); {
		case !column.isNumber:
			object = jsonscan.AppendString(object, cell)
		case number == "", jsonscan.IsNumber([]byte(number)) && jsonscan.Valid([]byte(number)):
			object = append(object, cmp.Or(number, "null")...)
		default:
			return nil, "", fmt.Errorf("--numbers: %.60q is not a JSON number such as 1250.5", cell)
		}
	}
	return append(object, '}'), key, nil
}

// A notation is a way to write numbers. The user names it, because 1,250 is valid in both.
type notation struct {
	flag   string
	mark   rune
	syntax *regexp.Regexp
}

var (
	// Both patterns allow groups of three digits, separated by the other mark, an apostrophe or a space. The second also allows
	// the Indian groups of two, as in 12,34,567.
	decimalComma = &notation{"--decimal-comma", ',', regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}([.'’\p{Zs}]\d{3})+)(,\d+)?$`)}
	decimalPoint = &notation{"--decimal-point", '.', regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}(,\d\d)*([,'’\p{Zs}]\d{3})+)(\.\d+)?$`)}
)

// plain returns a number with a decimal point and without groups. A cell without digits, such as n/a, stays as it is.
func (n *notation) plain(cell string) (string, error) {
	if n == nil || !strings.ContainsAny(cell, "0123456789") {
		return cell, nil
	}
	if !n.syntax.MatchString(strings.TrimSpace(cell)) {
		return "", fmt.Errorf("%.60q is no number for %s", cell, n.flag)
	}
	return strings.Map(func(c rune) rune {
		if c == n.mark {
			return '.'
		} else if c == '-' || ('0' <= c && c <= '9') {
			return c
		}
		return -1
	}, cell), nil
}
