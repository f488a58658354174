package leasestore

import (
	"bytes"
	"slices"
	"strconv"
	"unicode/utf16"

	pb "shardstream/proto/shardstream/v1"
)

// This file evaluates DynamoDB's conditions and updates on an item. check.go has validated their form. Each step spends some
// of the work that one call may do, so that no expression can stall the store.

// operand returns the value of a condition's operand, or nil if the value does not exist.
func (c *call) operand(e *pb.Expression, item *pb.Value) (v *pb.Value) {
	if !c.spend(pathWork(e.Path)) {
		return nil
	}
	switch e.Kind {
	case pb.Expression_KIND_VALUE:
		v = e.Value
	case pb.Expression_KIND_PATH:
		v = resolve(item, e.Path.Steps)
	case pb.Expression_KIND_SIZE:
		v = length(c.operand(e.Arguments[0], item))
	}
	c.spend(weight(v))
	return v
}

// length implements the function size.
func length(v *pb.Value) *pb.Value {
	n := 0
	switch v.GetType() {
	case pb.Value_TYPE_UNKNOWN, pb.Value_TYPE_N, pb.Value_TYPE_BOOL, pb.Value_TYPE_NULL:
		return nil
	case pb.Value_TYPE_S:
		for _, r := range string(v.Scalar) {
			n += utf16.RuneLen(r)
		}
	default:
		n = len(v.Scalar) + len(v.Members) + len(v.List) + len(v.Map.GetAttributes())
	}
	return &pb.Value{Type: pb.Value_TYPE_N, Scalar: strconv.AppendInt(nil, int64(n), 10)}
}

// holds reports whether an item meets a condition. Every item meets a nil condition.
func (c *call) holds(e *pb.Expression, item *pb.Value) bool {
	if e == nil {
		return true
	}
	c.spend(valueWork)
	switch e.Kind {
	case pb.Expression_KIND_AND:
		return !slices.ContainsFunc(e.Arguments, func(e *pb.Expression) bool { return !c.holds(e, item) })
	case pb.Expression_KIND_OR:
		return slices.ContainsFunc(e.Arguments, func(e *pb.Expression) bool { return c.holds(e, item) })
	case pb.Expression_KIND_NOT:
		return !c.holds(e.Arguments[0], item)
	}
	a := c.operand(e.Arguments[0], item)
	switch e.Kind {
	case pb.Expression_KIND_EXISTS:
		return a != nil
	case pb.Expression_KIND_EQ, pb.Expression_KIND_IN:
		return slices.ContainsFunc(e.Arguments[1:], func(e *pb.Expression) bool { return equal(a, c.operand(e, item)) })
	}
	b := c.operand(e.Arguments[1], item)
	if a == nil || b == nil {
		return e.Kind == pb.Expression_KIND_NE
	}
	order, ordered := Compare(a, b)
	texts := ordered && a.Type != pb.Value_TYPE_N
	switch e.Kind {
	case pb.Expression_KIND_NE:
		return !equal(a, b)
	case pb.Expression_KIND_LT:
		return ordered && order < 0
	case pb.Expression_KIND_LE:
		return ordered && order <= 0
	case pb.Expression_KIND_GT:
		return ordered && order > 0
	case pb.Expression_KIND_GE:
		return ordered && order >= 0
	case pb.Expression_KIND_BETWEEN:
		upper, ok := Compare(a, c.operand(e.Arguments[2], item))
		return ordered && ok && order >= 0 && upper <= 0
	case pb.Expression_KIND_HAS_TYPE:
		return b.Type == pb.Value_TYPE_S && typeName(a.Type) == string(b.Scalar)
	case pb.Expression_KIND_BEGINS_WITH:
		return texts && bytes.HasPrefix(a.Scalar, b.Scalar)
	default: // contains
		return (texts && bytes.Contains(a.Scalar, b.Scalar)) ||
			(memberType[a.Type] == b.Type && hasMember(a, b.Scalar)) ||
			slices.ContainsFunc(a.List, func(v *pb.Value) bool { return equal(v, b) })
	}
}

// appendPaths appends the paths that an expression reads.
func appendPaths(paths []*pb.Path, e *pb.Expression) []*pb.Path {
	if e.GetKind() == pb.Expression_KIND_PATH {
		return append(paths, e.Path)
	}
	for _, argument := range e.GetArguments() {
		paths = appendPaths(paths, argument)
	}
	return paths
}

func wrongOperand() *pb.LeaseFailure {
	return invalid("An operand in the update expression has an incorrect data type")
}

// compute returns the value of an update's operand.
func (c *call) compute(e *pb.Expression, item *pb.Value) (*pb.Value, *pb.LeaseFailure) {
	switch e.Kind {
	case pb.Expression_KIND_VALUE, pb.Expression_KIND_PATH:
		if v := c.operand(e, item); v != nil {
			return v, nil
		}
		return nil, invalid("The provided expression refers to an attribute that does not exist in the item")
	case pb.Expression_KIND_IF_NOT_EXISTS:
		if v := c.operand(e.Arguments[0], item); v != nil {
			return v, nil
		}
		return c.compute(e.Arguments[1], item)
	}
	a, f := c.compute(e.Arguments[0], item)
	if f != nil {
		return nil, f
	}
	b, f := c.compute(e.Arguments[1], item)
	switch {
	case f != nil:
		return nil, f
	// Arithmetic and list_append are charged extra, on top of reading their operands.
	case !c.spend(16 * (valueWork + len(a.List) + len(b.List))):
		return nil, c.overspent()
	case a.Type != b.Type:
	case e.Kind == pb.Expression_KIND_LIST_APPEND && a.Type == pb.Value_TYPE_L:
		return add(a, b)
	case e.Kind == pb.Expression_KIND_PLUS && a.Type == pb.Value_TYPE_N:
		return add(a, b)
	case e.Kind == pb.Expression_KIND_MINUS && a.Type == pb.Value_TYPE_N:
		return sum(a.Scalar, b.Scalar, -1)
	}
	return nil, wrongOperand()
}

// add implements ADD. Only the legacy AttributeUpdates can add to a list.
func add(old, v *pb.Value) (*pb.Value, *pb.LeaseFailure) {
	switch {
	case v.Type != pb.Value_TYPE_N && v.Type != pb.Value_TYPE_L && !isSet(v.Type), old != nil && old.Type != v.Type:
		return nil, wrongOperand()
	case old == nil:
		return v, nil
	case v.Type == pb.Value_TYPE_N:
		return sum(old.Scalar, v.Scalar, 1)
	}
	members := slices.Concat(old.Members, v.Members)
	slices.SortFunc(members, bytes.Compare)
	return &pb.Value{Type: v.Type, Members: slices.CompactFunc(members, bytes.Equal), List: slices.Concat(old.List, v.List)}, nil
}

// outcome returns the value that an action leaves at its path, or nil.
func (c *call) outcome(u *pb.ItemUpdate, item *pb.Value) (*pb.Value, *pb.LeaseFailure) {
	if u.Action == pb.ItemUpdate_ACTION_REMOVE {
		return nil, nil
	}
	v, f := c.compute(u.Operand, item)
	if f != nil || u.Action == pb.ItemUpdate_ACTION_SET {
		return v, f
	}
	old := resolve(item, u.Path.Steps)
	if u.Action == pb.ItemUpdate_ACTION_ADD {
		return add(old, v)
	}
	if !isSet(v.Type) || (old != nil && old.Type != v.Type) {
		return nil, wrongOperand()
	}
	members := slices.DeleteFunc(slices.Clone(old.GetMembers()), func(m []byte) bool { return hasMember(v, m) })
	if len(members) == 0 {
		return nil, nil
	}
	return &pb.Value{Type: v.Type, Members: members}, nil
}

// update returns a changed copy of v. The actions are sorted by path, and their first depth steps
// lead from item to v. All operands and list indexes refer to the item before the update.
//
// Each round of the loop takes the actions that share their next step, and applies them to that child of v. The attributes of a
// map are sorted too, so one pass merges the changed ones with the rest. A removed element of a list stays as nil until the end,
// so that the other indexes remain valid.
func (c *call) update(item, v *pb.Value, actions []*pb.ItemUpdate, depth int) (*pb.Value, *pb.LeaseFailure) {
	if len(actions) > 0 && len(actions[0].Path.Steps) == depth {
		if len(actions) > 1 {
			return nil, malformed("update: two paths overlap")
		}
		return c.outcome(actions[0], item)
	}
	list, rest := slices.Clone(v.GetList()), v.GetMap().GetAttributes()
	attributes := make([]*pb.Attribute, 0, len(rest))
	for len(actions) > 0 {
		step, n := actions[0].Path.Steps[depth], 1
		for n < len(actions) && compareSteps(actions[n].Path.Steps[depth], step) == 0 {
			n++
		}
		container := pb.Value_TYPE_M
		if step.Name == "" { // the step is an index
			container = pb.Value_TYPE_L
		}
		if v.GetType() != container {
			return nil, invalid("The document path provided in the update expression is invalid for update")
		}
		old := resolve(v, []*pb.PathStep{step})
		next, f := c.update(item, old, actions[:n], depth+1)
		if f != nil {
			return nil, f
		}
		for ; len(rest) > 0 && rest[0].Name <= step.Name; rest = rest[1:] {
			if rest[0].Name != step.Name {
				attributes = append(attributes, rest[0])
			}
		}
		switch {
		case step.Name == "" && old != nil:
			list[step.Index] = next
		case step.Name == "":
			list = append(list, next)
		case next != nil:
			attributes = append(attributes, &pb.Attribute{Name: step.Name, Value: next})
		}
		actions = actions[n:]
	}
	if v.Type == pb.Value_TYPE_M {
		return asMap(&pb.Item{Attributes: append(attributes, rest...)}), nil
	}
	return &pb.Value{Type: pb.Value_TYPE_L, List: slices.DeleteFunc(list, func(v *pb.Value) bool { return v == nil })}, nil
}
