package jsonmatch

import (
	"context"

	"shardstream/internal/jsonscan"
)

// extraLevels bounds how much deeper than its path OverlooksNested looks, and so its work.
const extraLevels = 4

// OverlooksNested reports whether a valid, trimmed document fails the condition only because its tests do not look inside
// the arrays on their paths, or inside the arrays and objects at their ends. So user = 7 overlooks [7,8] and {"id":7}.
func (c Condition) OverlooksNested(doc []byte) bool {
	m := &meter{ctx: context.Background()}
	return c.holds(func(t pathTest) bool { return t.passesInside(doc, t.steps, extraLevels) }) &&
		!c.holds(func(t pathTest) bool { return walk(m, doc, t.steps, t.passes) })
}

func (t pathTest) passesInside(value []byte, steps []step, levels int) bool {
	follow := func(child []byte) bool { return t.passesInside(child, steps[1:], levels) }
	enter := func(child []byte) bool { return t.passesInside(child, steps, levels-1) }
	switch {
	case len(steps) == 0:
		return t.passes(value) || levels > 0 && hasChild(value, anyChild, enter)
	case jsonscan.IsArray(value) && steps[0].name != "*" && steps[0].index < 0:
		return levels > 0 && hasChild(value, anyChild, enter)
	}
	return hasChild(value, steps[0], follow)
}

var anyChild = step{name: "*", index: -1}

// hasChild reports whether a step leads to a value that passes t.
func hasChild(value []byte, s step, t test) bool {
	return walk(&meter{ctx: context.Background()}, value, []step{s}, t)
}
