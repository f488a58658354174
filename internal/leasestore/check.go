package leasestore

import (
	"bytes"
	"cmp"
	"math"
	"unicode/utf8"

	pb "shardstream/proto/shardstream/v1"
)

// The checks in this file need no table. All other code relies on them instead of on the gateway.

func validName(name string) bool { return name != "" && utf8.ValidString(name) }

func validScalar(t pb.Value_Type, scalar []byte) bool {
	if t != pb.Value_TYPE_N {
		return true
	}
	canonical, f := ParseNumber(string(scalar))
	return f == nil && bytes.Equal(canonical, scalar)
}

// checkItem checks an item, or a map at a depth above 0.
func (c *call) checkItem(item *pb.Item, depth int) *pb.LeaseFailure {
	if len(item.ProtoReflect().GetUnknown()) > 0 {
		return malformed("item")
	}
	for i, a := range item.GetAttributes() {
		isSorted := i == 0 || item.Attributes[i-1].Name < a.GetName()
		if !validName(a.GetName()) || !isSorted {
			return malformed("attribute name")
		}
		c.spend(len(a.Name))
		if f := c.checkValue(a.Value, depth+1); f != nil {
			return f
		}
	}
	return nil
}

// setsOnlyOwnField reports whether a value uses no field that belongs to another type. A set must have members.
func setsOnlyOwnField(v *pb.Value) bool {
	t := v.Type
	return (len(v.Scalar) == 0 || isScalar(t)) &&
		(!v.Truth || t == pb.Value_TYPE_BOOL) &&
		(len(v.Members) > 0) == isSet(t) &&
		(len(v.List) == 0 || t == pb.Value_TYPE_L) &&
		(v.Map == nil || t == pb.Value_TYPE_M)
}

func (c *call) checkValue(v *pb.Value, depth int) *pb.LeaseFailure {
	switch t := v.GetType(); {
	case depth > maxDepth:
		return invalid("Nesting Levels have exceeded supported limits")
	case !c.spend(valueWork*(1+len(v.GetMembers())) + len(v.GetScalar())):
		return c.overspent()
	case t < pb.Value_TYPE_S, t > pb.Value_TYPE_M, !validScalar(t, v.Scalar), !setsOnlyOwnField(v):
		return malformed("value")
	case t == pb.Value_TYPE_M:
		return c.checkItem(v.Map, depth)
	}
	for i, m := range v.Members {
		isSorted := i == 0 || bytes.Compare(v.Members[i-1], m) < 0
		if !validScalar(memberType[v.Type], m) || !isSorted {
			return malformed("set")
		}
	}
	for _, element := range v.List {
		if f := c.checkValue(element, depth+1); f != nil {
			return f
		}
	}
	return nil
}

// pathWork returns what paths count against the limit on one call's work.
func pathWork(paths ...*pb.Path) (work int) {
	for _, p := range paths {
		for _, step := range p.GetSteps() {
			work += valueWork + len(step.GetName())
		}
	}
	return work
}

func (c *call) checkPaths(paths ...*pb.Path) *pb.LeaseFailure {
	for _, p := range paths {
		if len(p.GetSteps()) == 0 || len(p.Steps) > maxDepth || p.Steps[0].GetName() == "" {
			return malformed("path")
		}
		for _, step := range p.Steps {
			if step == nil || (step.Name != "" && step.Index != 0) {
				return malformed("path")
			}
		}
	}
	c.spend(pathWork(paths...))
	return c.overspent()
}

// role is what an expression is used for.
type role int

const (
	condition role = 1 << iota
	compared       // an operand of a condition
	assigned       // an operand of an update
)

// grammar has, for each kind of expression, its roles, and the role and number of its arguments.
var grammar = map[pb.Expression_Kind]struct {
	roles, arguments role
	least, most      int
}{
	pb.Expression_KIND_VALUE:         {compared | assigned, 0, 0, 0},
	pb.Expression_KIND_PATH:          {compared | assigned, 0, 0, 0},
	pb.Expression_KIND_SIZE:          {compared, compared, 1, 1},
	pb.Expression_KIND_IF_NOT_EXISTS: {assigned, assigned, 2, 2},
	pb.Expression_KIND_LIST_APPEND:   {assigned, assigned, 2, 2},
	pb.Expression_KIND_PLUS:          {assigned, assigned, 2, 2},
	pb.Expression_KIND_MINUS:         {assigned, assigned, 2, 2},
	pb.Expression_KIND_AND:           {condition, condition, 0, math.MaxInt},
	pb.Expression_KIND_OR:            {condition, condition, 0, math.MaxInt},
	pb.Expression_KIND_NOT:           {condition, condition, 1, 1},
	pb.Expression_KIND_EQ:            {condition, compared, 2, 2},
	pb.Expression_KIND_NE:            {condition, compared, 2, 2},
	pb.Expression_KIND_LT:            {condition, compared, 2, 2},
	pb.Expression_KIND_LE:            {condition, compared, 2, 2},
	pb.Expression_KIND_GT:            {condition, compared, 2, 2},
	pb.Expression_KIND_GE:            {condition, compared, 2, 2},
	pb.Expression_KIND_BETWEEN:       {condition, compared, 3, 3},
	pb.Expression_KIND_IN:            {condition, compared, 2, math.MaxInt},
	pb.Expression_KIND_EXISTS:        {condition, compared, 1, 1},
	pb.Expression_KIND_HAS_TYPE:      {condition, compared, 2, 2},
	pb.Expression_KIND_BEGINS_WITH:   {condition, compared, 2, 2},
	pb.Expression_KIND_CONTAINS:      {condition, compared, 2, 2},
}

func (c *call) checkCondition(e *pb.Expression) *pb.LeaseFailure {
	if e == nil {
		return nil
	}
	return c.checkExpression(e, condition, 1)
}

func (c *call) checkExpression(e *pb.Expression, as role, depth int) *pb.LeaseFailure {
	rule := grammar[e.GetKind()]
	switch {
	case depth > maxExpressionDepth:
		return exceeded(codeInvalid, "%d levels in an expression", maxExpressionDepth)
	case !c.spend(valueWork):
		return c.overspent()
	case rule.roles&as == 0, len(e.Arguments) < rule.least, len(e.Arguments) > rule.most:
		return malformed("expression")
	case e.Kind == pb.Expression_KIND_VALUE:
		return c.checkValue(e.Value, 1)
	case e.Kind == pb.Expression_KIND_PATH:
		return c.checkPaths(e.Path)
	}
	for _, argument := range e.Arguments {
		if f := c.checkExpression(argument, rule.arguments, depth+1); f != nil {
			return f
		}
	}
	return nil
}

func (c *call) checkWrite(w *pb.WriteItem) *pb.LeaseFailure {
	isKnownKind := pb.WriteItem_KIND_PUT <= w.GetKind() && w.GetKind() <= pb.WriteItem_KIND_CHECK
	if !isKnownKind || (len(w.Updates) > 0 && w.Kind != pb.WriteItem_KIND_UPDATE) {
		return malformed("write")
	}
	for _, u := range w.Updates {
		if u.GetAction() < pb.ItemUpdate_ACTION_SET || u.Action > pb.ItemUpdate_ACTION_DELETE {
			return malformed("update")
		}
		if f := c.checkPaths(u.Path); f != nil {
			return f
		}
		if u.Action == pb.ItemUpdate_ACTION_REMOVE {
			continue
		}
		if f := c.checkExpression(u.Operand, assigned, 1); f != nil {
			return f
		}
	}
	return cmp.Or(c.checkItem(w.Item, 0), c.checkCondition(w.Condition))
}

// checkDefinition checks the names and the keys of a table and its indexes.
func checkDefinition(def *pb.Table) *pb.LeaseFailure {
	seen, types := names{}, map[string]pb.Value_Type{}
	validKey := func(name string, key []*pb.KeyPart) bool {
		for _, part := range key {
			isValid := validName(part.GetName()) && len(part.Name) <= 255 && isScalar(part.Type)
			if !isValid {
				return false
			}
			if earlier, isKnown := types[part.Name]; isKnown && earlier != part.Type { // another key has the attribute too
				return false
			}
			types[part.Name] = part.Type
		}
		hasDistinctParts := len(key) == 1 || (len(key) == 2 && key[0].Name != key[1].Name)
		return validName(name) && len(name) <= 255 && hasDistinctParts
	}
	if !validKey(def.GetName(), def.GetKey()) {
		return malformed("table")
	}
	for _, x := range def.Indexes {
		if !validKey(x.GetName(), x.GetKey()) {
			return invalid(badParameter+"The key of index %s is invalid or changes the type of an attribute", x.GetName())
		}
		if seen[x.Name] {
			return invalid(badParameter+"Duplicate index name: %s", x.Name)
		}
		seen[x.Name] = true
	}
	return nil
}
