package jsonmatch

import (
	"context"
	"slices"

	"shardstream/internal/jsonscan"
)

// extraLevels bounds how much deeper than its path OverlooksNested looks, and so its work.
const extraLevels = 4

// OverlooksNested reports whether a valid, trimmed document fails the condition only because its tests do not look inside
// the arrays on their paths, or inside the arrays and objects at their ends. So user = 7 overlooks [7,8] and {"id":7}.
// An object is not overlooked if another test names one of its fields.
func (c Condition) OverlooksNested(doc []byte) bool {
	m := &meter{ctx: context.Background()}
	passes := func(t pathTest) bool { return walk(m, doc, t.steps, t.passes) }
	passesInside := func(t pathTest) bool { return t.passesInside(doc, t.steps, extraLevels, !c.namesFieldOf(t.steps)) }
	return c.holds(passesInside) && !c.holds(passes)
}

// namesFieldOf reports whether the path of a test continues from a parent's path with the name of a field.
func (c Condition) namesFieldOf(parent []step) bool {
	for _, tests := range c {
		for _, t := range tests {
			if len(t.steps) > len(parent) && slices.Equal(t.steps[:len(parent)], parent) && t.steps[len(parent)].isField() {
				return true
			}
		}
	}
	return false
}

func (s step) isField() bool { return s.name != "*" && s.index < 0 }

// passesInside is like walk, but also looks for a passing value up to a number of levels deeper than the steps lead.
func (t pathTest) passesInside(value []byte, steps []step, levels int, entersObjects bool) bool {
	follow := func(child []byte) bool { return t.passesInside(child, steps[1:], levels, entersObjects) }
	enter := func(child []byte) bool { return t.passesInside(child, steps, levels-1, entersObjects) }
	switch {
	case len(steps) == 0:
		mayEnter := levels > 0 && (entersObjects || jsonscan.IsArray(value))
		return t.passes(value) || (mayEnter && hasChild(value, anyChild, enter))
	case jsonscan.IsArray(value) && steps[0].isField():
		return levels > 0 && hasChild(value, anyChild, enter)
	}
	return hasChild(value, steps[0], follow)
}

var anyChild = step{name: "*", index: -1}

// hasChild reports whether a step leads to a value that passes t.
func hasChild(value []byte, s step, t test) bool {
	return walk(&meter{ctx: context.Background()}, value, []step{s}, t)
}
