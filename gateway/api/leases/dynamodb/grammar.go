package dynamodb

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file is a recursive descent parser of DynamoDB's expressions. From the weakest binding to the strongest, a condition
// has the levels or, and, not, comparison and primary. A failed check does not return, but ends the parsing.

var comparisons = map[string]pb.Expression_Kind{
	"=": pb.Expression_KIND_EQ, "<>": pb.Expression_KIND_NE,
	"<": pb.Expression_KIND_LT, "<=": pb.Expression_KIND_LE,
	">": pb.Expression_KIND_GT, ">=": pb.Expression_KIND_GE,
}

var functions = map[string]struct {
	kind      pb.Expression_Kind
	arguments int
	pathFirst bool // the first argument must be a path
	update    bool // only updates may use it; the other functions are only for conditions
}{
	"attribute_exists":     {pb.Expression_KIND_EXISTS, 1, true, false},
	"attribute_not_exists": {pb.Expression_KIND_NOT, 1, true, false},
	"attribute_type":       {pb.Expression_KIND_HAS_TYPE, 2, false, false},
	"begins_with":          {pb.Expression_KIND_BEGINS_WITH, 2, false, false},
	"contains":             {pb.Expression_KIND_CONTAINS, 2, false, false},
	"size":                 {pb.Expression_KIND_SIZE, 1, false, false},
	"if_not_exists":        {pb.Expression_KIND_IF_NOT_EXISTS, 2, true, true},
	"list_append":          {pb.Expression_KIND_LIST_APPEND, 2, false, true},
}

// operatorName returns the name of e's function, or else of its operator.
func operatorName(e *pb.Expression) string {
	for name, f := range functions {
		if f.kind == e.Kind && (e.Kind != pb.Expression_KIND_NOT || e.Arguments[0].Kind == pb.Expression_KIND_EXISTS) {
			return name
		}
	}
	for name, kind := range comparisons {
		if kind == e.Kind {
			return name
		}
	}
	return strings.TrimPrefix(e.Kind.String(), "KIND_")
}

// isCondition reports whether e has a truth value. It relies on the order of pb.Expression_Kind, which has the operands first.
func isCondition(e *pb.Expression) bool { return e.Kind >= pb.Expression_KIND_AND }

func (p *parser) updating() bool { return p.member == "UpdateExpression" }

func (p *parser) countOperator() {
	p.operators++
	if p.operators > maxOperators {
		p.invalid("The expression contains too many operators; operator count: %d", p.operators)
	}
}

// condition parses a whole expression. Parentheses can hold a condition or an operand, so the levels
// below return both, and their callers check the result with asCondition or asOperand.
func (p *parser) condition(member, text string) *pb.Expression {
	p.begin(member, text)
	e := p.asCondition(p.or())
	p.expect("")
	return e
}

const misused = "The function is not allowed to be used this way in an expression; function: %s"

func (p *parser) asCondition(e *pb.Expression) *pb.Expression {
	if e.Kind == pb.Expression_KIND_SIZE {
		p.invalid(misused, "size")
	}
	if !isCondition(e) {
		p.syntaxError()
	}
	return e
}

func (p *parser) asOperand(e *pb.Expression) *pb.Expression {
	if isCondition(e) || e.Kind == pb.Expression_KIND_PLUS || e.Kind == pb.Expression_KIND_MINUS {
		if name := operatorName(e); functions[name].kind != 0 {
			p.invalid(misused, name)
		}
		p.syntaxError()
	}
	return e
}

func (p *parser) or() *pb.Expression { return p.chain("OR", pb.Expression_KIND_OR, p.and) }

func (p *parser) and() *pb.Expression { return p.chain("AND", pb.Expression_KIND_AND, p.not) }

func (p *parser) chain(word string, kind pb.Expression_Kind, term func() *pb.Expression) *pb.Expression {
	terms := []*pb.Expression{term()}
	for strings.EqualFold(p.token, word) {
		p.asCondition(terms[0])
		p.next()
		p.countOperator()
		terms = append(terms, p.asCondition(term()))
	}
	return join(kind, terms)
}

func (p *parser) not() *pb.Expression {
	if p.accept("NOT") {
		p.countOperator()
		return node(pb.Expression_KIND_NOT, p.asCondition(p.not()))
	}
	return p.comparison()
}

func (p *parser) comparison() *pb.Expression {
	e := p.primary()
	switch kind := comparisons[p.token]; {
	case kind != 0:
		name := p.next()
		e = node(kind, p.asOperand(e), p.operand())
		p.checkDistinct(name, e.Arguments)
		if name != "=" && name != "<>" {
			p.checkTypes(name, e.Arguments, orderedTypes...)
		}
	case p.accept("BETWEEN"):
		low := p.operand()
		p.expect("AND")
		high := p.operand()
		e = node(pb.Expression_KIND_BETWEEN, p.asOperand(e), low, high)
		p.checkTypes("BETWEEN", e.Arguments, orderedTypes...)
		p.checkRange(low.Value, high.Value)
	case p.accept("IN"):
		e = node(pb.Expression_KIND_IN, append([]*pb.Expression{p.asOperand(e)}, p.arguments()...)...)
		if n := len(e.Arguments) - 1; n > maxIn {
			p.invalid("The IN operator is provided with too many operands; number of operands: %d", n)
		}
	default:
		return e
	}
	p.countOperator()
	return e
}

func (p *parser) checkRange(low, high *pb.Value) {
	const text = "The BETWEEN operator requires %s; lower bound operand: %s, upper bound operand: %s"
	show := func(v *pb.Value) string {
		return fmt.Sprintf("AttributeValue: {%s:%s}", typeNames[v.Type], strings.Trim(string(appendScalar(nil, v.Type, v.Scalar)), `"`))
	}
	switch {
	case low == nil || high == nil:
	case low.Type != high.Type:
		p.invalid(text, "same data type for lower and upper bounds", show(low), show(high))
	case greater(low, high):
		p.invalid(text, "upper bound to be greater than or equal to lower bound", show(low), show(high))
	}
}

func (p *parser) checkDistinct(name string, pair []*pb.Expression) {
	if a, b := pair[0].Path, pair[1].Path; a != nil && b != nil && proto.Equal(a, b) {
		p.invalid("The first operand must be distinct from the remaining operands for this operator or function; operator: %s, first operand: %s", name, showPath(a))
	}
}

// checkTypes checks the operands whose type does not depend on the item.
func (p *parser) checkTypes(name string, operands []*pb.Expression, allowed ...pb.Value_Type) {
	for _, e := range operands {
		t := e.Value.GetType()
		if e.Kind == pb.Expression_KIND_SIZE {
			t = pb.Value_TYPE_N
		}
		if t != 0 && !slices.Contains(allowed, t) {
			p.invalid("Incorrect operand type for operator or function; operator or function: %s, operand type: %s", name, typeNames[t])
		}
	}
}

func (p *parser) operand() *pb.Expression { return p.asOperand(p.primary()) }

func (p *parser) primary() (e *pb.Expression) {
	switch {
	case p.accept("("):
		if p.updating() {
			e = p.sum()
		} else {
			e = p.or()
		}
		p.expect(")")
		if e == p.bracketed { // as in ((a)): the inner parentheses held the same expression
			p.invalid("The expression has redundant parentheses;")
		}
		p.bracketed = e
		return e
	case p.atPlaceholder(':'):
		return p.value()
	case strings.HasPrefix(p.rest(), "(") && p.atName():
		return p.call(p.next())
	}
	return at(p.path())
}

func (p *parser) arguments() (list []*pb.Expression) {
	p.expect("(")
	for more := true; more; more = p.accept(",") {
		list = append(list, p.operand())
	}
	p.expect(")")
	return list
}

func (p *parser) call(name string) *pb.Expression {
	p.countOperator()
	f, known := functions[name]
	args := p.arguments()
	switch {
	case !known:
		p.invalid("Invalid function name; function: %s", name)
	case f.update && !p.updating():
		p.invalid("The function is not allowed in a condition expression; function: %s", name)
	case !f.update && p.updating():
		p.invalid("The function is not allowed in an update expression; function: %s", name)
	case len(args) != f.arguments:
		p.invalid("Incorrect number of operands for operator or function; operator or function: %s, number of operands: %d", name, len(args))
	case f.pathFirst && args[0].Path == nil:
		p.invalid("Operator or function requires a document path; operator or function: %s", name)
	case !f.update && len(args) == 2:
		p.checkDistinct(name, args)
	}
	switch name {
	case "attribute_not_exists":
		return node(f.kind, node(pb.Expression_KIND_EXISTS, args...))
	case "attribute_type":
		p.checkTypes(name, args[1:], pb.Value_TYPE_S)
		if v := args[1].Value; v != nil && !slices.Contains(typeNames[1:], string(v.Scalar)) {
			p.invalid("Invalid attribute type name found; type: %s, valid types: {B,NULL,SS,BOOL,L,BS,N,NS,S,M}", v.Scalar)
		}
	case "begins_with":
		p.checkTypes(name, args, textTypes...)
	case "size":
		p.checkTypes(name, args, append(slices.Concat(textTypes, setTypes), pb.Value_TYPE_L, pb.Value_TYPE_M)...)
	case "list_append":
		p.checkTypes(name, args, pb.Value_TYPE_L)
	}
	return node(f.kind, args...)
}

var signs = map[string]pb.Expression_Kind{"+": pb.Expression_KIND_PLUS, "-": pb.Expression_KIND_MINUS}

func (p *parser) sum() *pb.Expression {
	e := p.primary()
	if kind := signs[p.token]; kind != 0 {
		p.countOperator()
		name := p.next()
		e = node(kind, p.asOperand(e), p.operand())
		p.checkTypes(name, e.Arguments, pb.Value_TYPE_N)
	}
	return e
}

var (
	actions = map[string]pb.ItemUpdate_Action{
		"SET": pb.ItemUpdate_ACTION_SET, "REMOVE": pb.ItemUpdate_ACTION_REMOVE,
		"ADD": pb.ItemUpdate_ACTION_ADD, "DELETE": pb.ItemUpdate_ACTION_DELETE,
	}
	longTypeNames = map[string]string{"S": "STRING", "N": "NUMBER", "B": "BINARY", "BOOL": "BOOLEAN", "NULL": "NULL", "L": "LIST", "M": "MAP"}
)

// update parses an UpdateExpression, which has up to four sections: SET, REMOVE, ADD and DELETE.
func (p *parser) update(text string) (updates []*pb.ItemUpdate) {
	p.begin("UpdateExpression", text)
	var paths []*pb.Path
	for p.token != "" || updates == nil {
		section := strings.ToUpper(p.token)
		action := actions[section]
		if action == 0 {
			p.syntaxError()
		}
		if slices.ContainsFunc(updates, func(u *pb.ItemUpdate) bool { return u.Action == action }) {
			p.invalid("The %q section can only be used once in an update expression;", section)
		}
		p.next()
		for more := true; more; more = p.accept(",") {
			u := &pb.ItemUpdate{Action: action, Path: p.distinctPath(paths)}
			switch section {
			case "SET":
				p.expect("=")
				u.Operand = p.sum()
			case "ADD", "DELETE":
				u.Operand = p.value()
				if v := u.Operand.Value; !accepts(section, v) {
					p.invalid("Incorrect operand type for operator or function; operator: %s, operand type: %s", section, longTypeNames[typeNames[v.Type]])
				}
			}
			updates = append(updates, u)
			paths = append(paths, u.Path)
		}
	}
	return updates
}

func (p *parser) projection(text string) (paths []*pb.Path) {
	p.begin("ProjectionExpression", text)
	for more := true; more; more = p.accept(",") {
		paths = append(paths, p.distinctPath(paths))
	}
	p.expect("")
	return paths
}

// mirrored has the operators of key conditions, and their meaning with swapped operands, if any.
var mirrored = map[pb.Expression_Kind]pb.Expression_Kind{
	pb.Expression_KIND_EQ: pb.Expression_KIND_EQ,
	pb.Expression_KIND_LT: pb.Expression_KIND_GT, pb.Expression_KIND_GT: pb.Expression_KIND_LT,
	pb.Expression_KIND_LE: pb.Expression_KIND_GE, pb.Expression_KIND_GE: pb.Expression_KIND_LE,
	pb.Expression_KIND_BETWEEN: 0, pb.Expression_KIND_BEGINS_WITH: 0,
}

// appendKeyTerms appends the comparisons of a key condition, each with the attribute first.
func appendKeyTerms(terms []*pb.Expression, e *pb.Expression) []*pb.Expression {
	const bad = "Invalid condition in KeyConditionExpression: "
	if e.Kind == pb.Expression_KIND_AND {
		for _, term := range e.Arguments {
			terms = appendKeyTerms(terms, term)
		}
		return terms
	}
	mirror, ok := mirrored[e.Kind]
	if !ok {
		invalid("Invalid operator used in KeyConditionExpression: %s", operatorName(e))
	}
	var key *pb.Path
	for _, a := range e.Arguments {
		switch {
		case a.Value != nil:
		case a.Path == nil:
			invalid("KeyConditionExpressions cannot contain nested operations")
		case key != nil:
			invalid(bad + "Multiple attribute names used in one condition")
		case len(a.Path.Steps) > 1:
			invalid("KeyConditionExpressions cannot have conditions on nested attributes")
		default:
			key = a.Path
		}
	}
	switch {
	case e.Arguments[0].Path != nil:
	case mirror == 0:
		invalid(bad+"%s operator must have the key attribute as its first operand", operatorName(e))
	case key == nil:
		invalid(bad + "No key attribute specified")
	default:
		e = node(mirror, e.Arguments[1], e.Arguments[0])
	}
	if slices.ContainsFunc(terms, func(t *pb.Expression) bool { return proto.Equal(t.Arguments[0].Path, key) }) {
		invalid("KeyConditionExpressions must only contain one condition per key")
	}
	return append(terms, e)
}
