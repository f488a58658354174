package dynamodb

import (
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// This file translates the parameters that DynamoDB had before expressions, such as Expected, ScanFilter and
// AttributeUpdates, into expressions. A failed check, such as invalid, does not return, but ends the parsing.

// maxLegacy bounds the entries of a legacy parameter, as maxExpression bounds an expression.
const maxLegacy = 1000

func checkEntries(n int) {
	if n > maxLegacy {
		unsupported("more than 1000 entries in a legacy parameter")
	}
}

var legacyOperators = map[string]struct {
	kind      pb.Expression_Kind
	negated   bool
	low, high int             // how many values it takes
	types     []pb.Value_Type // nil: all
}{
	"EQ":           {pb.Expression_KIND_EQ, false, 1, 1, nil},
	"NE":           {pb.Expression_KIND_NE, false, 1, 1, nil},
	"LT":           {pb.Expression_KIND_LT, false, 1, 1, orderedTypes},
	"LE":           {pb.Expression_KIND_LE, false, 1, 1, orderedTypes},
	"GT":           {pb.Expression_KIND_GT, false, 1, 1, orderedTypes},
	"GE":           {pb.Expression_KIND_GE, false, 1, 1, orderedTypes},
	"BETWEEN":      {pb.Expression_KIND_BETWEEN, false, 2, 2, orderedTypes},
	"IN":           {pb.Expression_KIND_IN, false, 1, maxIn, orderedTypes},
	"NOT_NULL":     {pb.Expression_KIND_EXISTS, false, 0, 0, nil},
	"NULL":         {pb.Expression_KIND_EXISTS, true, 0, 0, nil},
	"CONTAINS":     {pb.Expression_KIND_CONTAINS, false, 1, 1, orderedTypes},
	"NOT_CONTAINS": {pb.Expression_KIND_CONTAINS, true, 1, 1, orderedTypes},
	"BEGINS_WITH":  {pb.Expression_KIND_BEGINS_WITH, false, 1, 1, textTypes},
}

var legacyOperatorNames = sorted(legacyOperators)

type comparison struct {
	ComparisonOperator *string
	AttributeValueList []*value
}

func (c comparison) parse(name string) *pb.Expression {
	require("comparisonOperator", c.ComparisonOperator != nil)
	return compare(name, enum("comparisonOperator", c.ComparisonOperator, legacyOperatorNames...), c.AttributeValueList...)
}

func compare(name, operator string, values ...*value) *pb.Expression {
	op := legacyOperators[operator]
	if len(values) < op.low || len(values) > op.high {
		invalid(badParameter+"Invalid number of argument(s) for the %s ComparisonOperator", operator)
	}
	e := node(op.kind, at(pathTo(name)))
	for _, in := range values {
		v := in.parse(0)
		e.Arguments = append(e.Arguments, constant(v))
		if v.Type != e.Arguments[1].Value.Type {
			invalid(badParameter + "AttributeValues inside AttributeValueList must be of same type")
		}
		if op.types != nil && !slices.Contains(op.types, v.Type) {
			invalid(badParameter+"ComparisonOperator %s is not valid for %s AttributeValue type", operator, typeNames[v.Type])
		}
	}
	if operator == "BETWEEN" && greater(e.Arguments[1].Value, e.Arguments[2].Value) {
		invalid("The BETWEEN condition was provided a range where the lower bound is greater than the upper bound")
	}
	if op.negated {
		return node(pb.Expression_KIND_NOT, e)
	}
	return e
}

type expectation struct {
	comparison
	Value  *value
	Exists *bool
}

func (e expectation) parse(name string) *pb.Expression {
	refuse := func(why string) { invalid(badParameter+"%s for Attribute: %s", why, name) }
	switch {
	case e.Value != nil && e.AttributeValueList != nil:
		refuse("Value and AttributeValueList cannot be used together")
	case e.ComparisonOperator != nil:
		if e.Exists != nil {
			refuse("Exists and ComparisonOperator cannot be used together")
		}
		if e.Value != nil {
			e.AttributeValueList = []*value{e.Value}
		}
		if e.AttributeValueList == nil && legacyOperators[*e.ComparisonOperator].low > 0 {
			refuse("Value or AttributeValueList must be used with ComparisonOperator: " + *e.ComparisonOperator)
		}
		return e.comparison.parse(name)
	case e.AttributeValueList != nil:
		refuse("AttributeValueList can only be used with a ComparisonOperator")
	case e.Exists != nil && !*e.Exists:
		if e.Value != nil {
			refuse("Value cannot be used when Exists is false")
		}
		return compare(name, "NULL")
	case e.Value == nil && e.Exists == nil:
		refuse("Value must be provided when Exists is null")
	case e.Value == nil:
		refuse("Value must be provided when Exists is true")
	}
	return compare(name, "EQ", e.Value)
}

func legacyCondition[T interface{ parse(string) *pb.Expression }](in map[string]T, operator *string) *pb.Expression {
	checkEntries(len(in))
	terms := make([]*pb.Expression, len(in))
	for i, name := range sorted(in) {
		terms[i] = in[name].parse(name)
	}
	if enum("conditionalOperator", operator, "OR", "AND") == "OR" {
		return join(pb.Expression_KIND_OR, terms)
	}
	return join(pb.Expression_KIND_AND, terms)
}

type attributeUpdate struct {
	Action *string
	Value  *value
}

func (in attributeUpdate) parse(name string) *pb.ItemUpdate {
	u := &pb.ItemUpdate{Action: pb.ItemUpdate_ACTION_SET, Path: pathTo(name)}
	action := enum("action", in.Action, "ADD", "PUT", "DELETE")
	if in.Value == nil {
		if action != "DELETE" {
			invalid(badParameter + "Only DELETE action is allowed when no attribute value is specified")
		}
		u.Action = pb.ItemUpdate_ACTION_REMOVE
		return u
	}
	v := in.Value.parse(0)
	u.Operand = constant(v)
	switch {
	case action == "" || action == "PUT":
	case accepts(action, v):
		u.Action = actions[action]
	case action == "DELETE":
		invalid(badParameter+"DELETE action with value is not supported for the type %s", typeNames[v.Type])
	case v.Type == pb.Value_TYPE_L: // only the legacy ADD appends to a list
		old := node(pb.Expression_KIND_IF_NOT_EXISTS, at(u.Path), constant(&pb.Value{Type: v.Type}))
		u.Operand = node(pb.Expression_KIND_LIST_APPEND, old, u.Operand)
	default:
		invalid(badParameter+"ADD action is not supported for the type %s", typeNames[v.Type])
	}
	return u
}

func legacyProjection(names []string) (paths []*pb.Path) {
	if names != nil {
		checkEntries(len(names))
		checkList("attributesToGet", names, maxLegacy)
	}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			invalid(badParameter+"Duplicate value in attribute name: %s", name)
		}
		paths = append(paths, pathTo(name))
	}
	return paths
}
