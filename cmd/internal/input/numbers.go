package input

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
)

// A notation is a way to write numbers. The user names it, because 1,250 is valid in both.
type notation struct {
	flag   string
	mark   rune
	syntax *regexp.Regexp
}

var (
	decimalComma = &notation{"--decimal-comma", ',', regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}([.'’\p{Zs}]\d{3})+)(,\d+)?$`)}
	decimalPoint = &notation{"--decimal-point", '.', regexp.MustCompile(`^[-+]?(\d+|[1-9]\d{0,2}(,\d\d)*([,'’\p{Zs}]\d{3})+)(\.\d+)?$`)}
)

// plain returns a number with a decimal point and without groups. A cell without digits, such as n/a, stays as it is.
func (n *notation) plain(cell []byte) ([]byte, error) {
	if !bytes.ContainsAny(cell, "0123456789") {
		return cell, nil
	}
	if !n.syntax.Match(bytes.TrimSpace(cell)) {
		return nil, fmt.Errorf("%.60q is no number for %s", cell, n.flag)
	}
	return bytes.Map(func(c rune) rune {
		if c == n.mark {
			return '.'
		} else if c == '-' || '0' <= c && c <= '9' {
			return c
		}
		return -1
	}, cell), nil
}

// assign sets the notation of the named columns.
func (n *notation) assign(h *header, names []string) error {
	for _, name := range names {
		switch i, err := h.columnOf(n.flag, name); {
		case err != nil:
			return err
		case h.notations[i] != nil && h.notations[i] != n:
			return fmt.Errorf("the column %q can't have both %s and %s", name, h.notations[i].flag, n.flag)
		default:
			h.notations[i] = n
		}
	}
	return nil
}

// columnOf returns the index of the column that a flag names.
func (h *header) columnOf(flag, name string) (int, error) {
	i := slices.Index(h.names, strings.TrimSpace(name))
	if i < 0 {
		return 0, fmt.Errorf("%s: %s: no column %q among %.60q", h.LineRange, flag, name, h.names[:min(len(h.names), 50)])
	}
	return i, nil
}

// markNumbers selects the columns whose cells become JSON numbers.
func (h *header) markNumbers(names []string) error {
	h.isNumber = make([]bool, len(h.names))
	for _, name := range names {
		i, err := h.columnOf("--numbers", name)
		if err != nil {
			return err
		}
		h.isNumber[i] = true
	}
	return nil
}

// appendNumber appends a cell as a JSON number, or an empty cell as null.
func appendNumber(b, cell []byte) ([]byte, error) {
	cell = bytes.TrimSpace(cell)
	if len(cell) == 0 {
		return append(b, "null"...), nil
	}
	if !jsonscan.IsNumber(cell) || !jsonscan.Valid(cell) {
		return nil, fmt.Errorf("--numbers: %.60q is not a JSON number such as 1250.5", cell)
	}
	return append(b, cell...), nil
}

// questionNumber warns once for each column that has numbers with commas, which a search does not compare.
func (b *body) questionNumber(at LineRange, i int, cell []byte) {
	if b.columns[i].isQuestioned || b.header.notations[i] != nil || bytes.IndexByte(cell, ',') < 0 {
		return
	}
	var cures []string
	for _, n := range []*notation{decimalComma, decimalPoint} {
		if plain, err := n.plain(cell); err == nil {
			cures = append(cures, fmt.Sprintf("%s %q stores %.60s", n.flag, b.header.names[i], plain))
		}
	}
	if len(cures) > 0 {
		b.columns[i].isQuestioned = true
		b.Warn(fmt.Sprintf("%s: %.60q stays as written, and a search won't read it as a number; %s",
			at, cell, strings.Join(cures, ", and ")))
	}
}
