package jsonmatch

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"shardstream/internal/jsonscan"
)

// This file tests a document against a pattern, which is a tree of nodes (pattern.go). A node holds if the document meets its
// demand. Each node reads each byte a fixed number of times at most.
//
// A key with dots means the same as nested objects: {"a.b":1} is {"a":{"b":1}}. The document is not rewritten into one form.
// Instead, the value of a member is a list of pieces, which can come from several keys.

// A Mismatch names the first member that keeps a document from matching. It has no text of the document.
type Mismatch struct {
	Path    string // as in Field; it ends with "$or" if no alternative matches
	Missing bool   // otherwise, the member has another value
}

// Match implements Matcher.
func (p *Pattern) Match(ctx context.Context, doc []byte) (bool, error) {
	doc = jsonscan.Trim(doc)
	if !jsonscan.IsObject(doc) && !jsonscan.IsArray(doc) {
		return false, nil
	}
	_, ok, err := p.Compare(ctx, doc)
	return ok && jsonscan.Valid(doc), err
}

// Compare is Match for a valid object, without space before it. It also returns why the object does not match.
func (p *Pattern) Compare(ctx context.Context, object []byte) (why Mismatch, ok bool, err error) {
	c := comparer{meter: meter{ctx: ctx}}
	ok = c.holdWithin(p.root, []piece{{value: object}})
	why = c.why
	if !ok && p.literal != nil {
		ok = c.holdWithin(p.literal, []piece{{value: object}})
	}
	return why, ok && c.err == nil, c.err
}

// A piece is a part of a member's value. Keys with dots can spread a value: in {"a":{"b":1},"a.c":2}, the member a has
// the pieces {"b":1}, and 2 with the rest ".c".
type piece struct{ rest, value []byte }

func (p piece) isArray() bool { return len(p.rest) == 0 && jsonscan.IsArray(p.value) }

type comparer struct {
	meter
	why Mismatch // of the last node that has failed
}

// holdWithin reports whether nodes hold for a value. In an array, they must hold for the same element.
func (c *comparer) holdWithin(nodes []*node, value []piece) bool {
	if !slices.ContainsFunc(value, piece.isArray) {
		return c.hold(nodes, value)
	}
	// The value has arrays and other pieces, as in {"a":[{"b":1}],"a.c":2}. Those other pieces apply to every element, so they
	// are tested only once. holds does not look into arrays. If it has the same result with the pieces as without any, they say
	// nothing about that node, which stays open for the elements. Otherwise they decide the node.
	if len(value) > 1 {
		var open []*node
		for _, n := range nodes {
			if without, with := c.holds(n, nil), c.holds(n, value); with == without {
				open = append(open, n)
			} else if !with {
				return false
			}
		}
		nodes = open
	}
	for _, p := range value {
		if p.isArray() && inArrays(p.value, func(element []byte) bool { return c.holdFor(nodes, element) }) {
			return true
		}
	}
	return false
}

func (c *comparer) holdFor(nodes []*node, object []byte) bool {
	return c.hold(nodes, []piece{{value: object}})
}

func (c *comparer) hold(nodes []*node, object []piece) bool {
	for _, n := range nodes {
		if !c.holds(n, object) {
			return false
		}
	}
	return true
}

// holds reports whether one node holds for an object, which is given as pieces.
func (c *comparer) holds(n *node, object []piece) bool {
	if n.alternatives != nil {
		for _, nodes := range n.alternatives {
			if c.hold(nodes, object) {
				return true
			}
		}
		c.why = Mismatch{Path: n.path}
		return false
	}
	value := c.appendMember(make([]piece, 0, 2), n, object)
	switch {
	case c.stops(0): // see meter
		return true
	// The document may have this key in nested form, so a literal node must not count it as absent.
	case n.literal && len(value) == 0 && strings.Contains(n.name, "."):
		return false
	case n.children != nil:
		return c.holdWithin(n.children, value)
	}
	hasLeaf := false
	passes := func(leaf []byte) bool {
		if leaf == nil || jsonscan.IsObject(leaf) {
			return false
		}
		hasLeaf = true
		return n.values.contain(&c.meter, leaf)
	}
	if slices.ContainsFunc(value, func(p piece) bool { return inArrays(p.value, passes) }) || (n.values.absent && !hasLeaf) {
		return true
	}
	c.why = Mismatch{Path: n.path, Missing: len(value) == 0}
	return false
}

// appendMember appends the pieces of the object's member n.name. It leaves out the keys with dots that no node below n asks
// about. Of repeated keys, it keeps the last.
func (m *meter) appendMember(found []piece, n *node, object []piece) []piece {
	for _, p := range object {
		if m.stops(len(p.value)) {
			break
		}
		if len(p.rest) > 0 {
			if m.asksAbout(n, p.rest[1:]) {
				found = append(found, piece{p.rest[1+len(n.name):], p.value})
			}
			continue
		}
		first := len(found)
		for raw, value := range jsonscan.Members(p.value) {
			key := jsonscan.Text(raw)
			if !n.begins(key) || !m.asksAbout(n, key) {
				continue
			}
			rest := key[len(n.name):]
			if m.stops(len(found)) {
				break
			}
			if i := slices.IndexFunc(found[first:], func(p piece) bool { return string(p.rest) == string(rest) }); i >= 0 {
				found[first+i].value = value
			} else {
				found = append(found, piece{rest, value})
			}
		}
	}
	return found
}

// begins reports whether a key has the node's name before its first dot.
func (n *node) begins(key []byte) bool {
	end := len(n.name)
	continuesAfterDot := !n.literal && len(key) > end && key[end] == '.'
	return (len(key) == end || continuesAfterDot) && string(key[:end]) == n.name
}

// asksAbout reports whether a key leads to n, or to a node below n.
func (m *meter) asksAbout(n *node, key []byte) bool {
	switch {
	case m.stops(len(n.name)):
		return false
	case n.alternatives != nil:
		return slices.ContainsFunc(n.alternatives, func(nodes []*node) bool { return m.oneAsksAbout(nodes, key) })
	}
	return n.begins(key) && (len(key) == len(n.name) || m.oneAsksAbout(n.children, key[len(n.name)+1:]))
}

func (m *meter) oneAsksAbout(nodes []*node, key []byte) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool { return m.asksAbout(n, key) })
}

// inArrays reports whether value passes t, or one element does if value is an array. It flattens nested arrays
// without recursion. An array without elements counts as absent.
func inArrays(value []byte, t test) bool {
	if !jsonscan.IsArray(value) {
		return t(value)
	}
	empty := true
	for {
		element, rest := jsonscan.Next(bytes.TrimLeft(value, "[], \t\r\n"))
		if element == nil {
			return empty && t(nil)
		}
		if t(element) {
			return true
		}
		value, empty = rest, false
	}
}
