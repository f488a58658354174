package dynamodb

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// This file has the tokenizer of DynamoDB's expressions, and parses their paths and placeholders (#name and :value).
// grammar.go builds on it. A failed check, such as invalid, does not return, but ends the parsing.

// DynamoDB's limits. The first also bounds the parser's recursion.
const (
	maxExpression  = 4096
	maxPlaceholder = 255
	maxOperators   = 300
	maxIn          = 100
)

// maxSubstituted bounds a parsed request, whose encoding repeats a value at each use.
const maxSubstituted = 2 << 20

// parser parses the expressions that share one set of placeholders.
type parser struct {
	request *Request
	names   map[string]string
	values  map[string]*pb.Value
	used    map[string]bool

	member, text         string // the current expression
	token                string // text[start:end]; empty at the end
	previous, start, end int    // previous is the start of the previous token
	operators            int
	bracketed            *pb.Expression // the content of the last closed parentheses
}

// member records whether a request has a member.
type member struct {
	name    string
	present bool
}

func present(members []member) (names []string) {
	for _, m := range members {
		if m.present {
			names = append(names, m.name)
		}
	}
	return names
}

// newParser checks the placeholders, and that the request has only one style of parameters.
func (r *Request) newParser(names map[string]string, values item, expressions, legacy []member) *parser {
	p := &parser{request: r, names: names}
	modern := present(expressions)
	if modern == nil {
		if names != nil {
			invalid("ExpressionAttributeNames can only be specified when using expressions")
		}
		if values != nil {
			invalid("ExpressionAttributeValues can only be specified when using expressions")
		}
		return p
	}
	if old := present(legacy); old != nil {
		invalid("Can not use both expression and non-expression parameters in the same request: Non-expression parameters: {%s} Expression parameters: {%s}",
			strings.Join(old, ", "), strings.Join(modern, ", "))
	}
	p.used, p.values = map[string]bool{}, map[string]*pb.Value{}
	for _, key := range placeholders("ExpressionAttributeNames", '#', names) {
		if names[key] == "" {
			invalid("ExpressionAttributeNames contains invalid value: Empty attribute name for key %s", key)
		}
	}
	for _, key := range placeholders("ExpressionAttributeValues", ':', values) {
		p.define(key, values[key])
	}
	return p
}

// define parses the value of a placeholder, and adds the placeholder's name to the message of a failure.
func (p *parser) define(key string, v *value) {
	defer func() {
		if cause := recover(); cause != nil {
			if f, ok := cause.(*pb.LeaseFailure); ok {
				f.Message = "ExpressionAttributeValues contains invalid value: " + f.Message + " for key " + key
			}
			panic(cause)
		}
	}()
	p.values[key] = v.parse(0)
}

// placeholders checks the keys of a map of placeholders, and returns them in order.
func placeholders[V any](member string, sign byte, m map[string]V) []string {
	if m != nil && len(m) == 0 {
		invalid("%s must not be empty", member)
	}
	keys := sorted(m)
	for _, key := range keys {
		if len(key) > maxPlaceholder {
			invalid("%s contains invalid key: The expression attribute map contains a key that is too long; size of key: %d", member, len(key))
		}
		if len(key) < 2 || key[0] != sign || strings.TrimLeftFunc(key[1:], inWord) != "" {
			invalid("%s contains invalid key: Syntax error; key: %q", member, key)
		}
	}
	return keys
}

// finish refuses placeholders that no expression has used.
func (p *parser) finish() {
	check := func(member string, keys []string) {
		keys = slices.DeleteFunc(keys, func(k string) bool { return p.used[k] })
		if len(keys) > 0 {
			invalid("Value provided in %s unused in expressions: keys: {%s}", member, strings.Join(keys, ", "))
		}
	}
	check("ExpressionAttributeNames", sorted(p.names))
	check("ExpressionAttributeValues", sorted(p.values))
}

func (p *parser) invalid(format string, args ...any) {
	invalid("Invalid %s: %s", p.member, fmt.Sprintf(format, args...))
}

// begin starts to parse the expression in a field of the request.
func (p *parser) begin(member, text string) {
	p.member, p.text = member, text
	p.start, p.end = 0, 0
	p.operators = 0
	if text == "" {
		p.invalid("The expression can not be empty;")
	}
	if len(text) > maxExpression {
		p.invalid("Expression size has exceeded the maximum allowed size; expression size: %d", len(text))
	}
	p.next()
}

func isLetter(c rune) bool { return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') }

func inWord(c rune) bool { return isLetter(c) || ('0' <= c && c <= '9') || c == '_' }

// rest returns the text from the next token on.
func (p *parser) rest() string { return strings.TrimLeft(p.text[p.end:], " \t\r\n") }

// next returns the current token and moves to the next.
func (p *parser) next() string {
	token, rest := p.token, p.rest()
	c, n := utf8.DecodeRuneInString(rest)
	if inWord(c) || c == '#' || c == ':' {
		n = len(rest) - len(strings.TrimLeftFunc(rest[1:], inWord))
	} else if len(rest) > 1 && comparisons[rest[:2]] != 0 {
		n = 2
	}
	p.previous, p.start = p.start, len(p.text)-len(rest)
	p.token, p.end = rest[:n], p.start+n
	return token
}

func (p *parser) accept(token string) bool {
	found := strings.EqualFold(p.token, token)
	if found {
		p.next()
	}
	return found
}

func (p *parser) expect(token string) {
	if !p.accept(token) {
		p.syntaxError()
	}
}

func (p *parser) syntaxError() {
	from := p.previous
	token := cmp.Or(p.next(), "<EOF>")
	p.invalid(`Syntax error; token: "%s", near: "%s"`, token, p.text[from:p.end])
}

// substitute consumes a placeholder that stands for size bytes.
func (p *parser) substitute(size int) {
	p.used[p.next()] = true
	p.request.substituted += size
	if p.request.substituted > maxSubstituted {
		unsupported("expressions whose names and values, counted at each use, exceed 2 MiB")
	}
}

func (p *parser) atPlaceholder(sign byte) bool { return len(p.token) > 1 && p.token[0] == sign }

func (p *parser) atName() bool {
	switch strings.ToUpper(p.token) {
	case "", "AND", "OR", "NOT", "BETWEEN", "IN", "SET", "ADD", "DELETE":
		return false
	}
	return isLetter(rune(p.token[0]))
}

func (p *parser) name() string {
	if p.atPlaceholder('#') {
		name, ok := p.names[p.token]
		if !ok {
			p.invalid("An expression attribute name used in the document path is not defined; attribute name: %s", p.token)
		}
		p.substitute(len(name))
		return attributeName(name)
	}
	if !p.atName() {
		p.syntaxError()
	}
	if _, reserved := slices.BinarySearch(reservedWords, strings.ToUpper(p.token)); reserved {
		p.invalid("Attribute name is a reserved keyword; reserved keyword: %s", p.token)
	}
	return strings.Clone(p.next()) // a stored name must not keep the whole expression in memory
}

func (p *parser) value() *pb.Expression {
	if !p.atPlaceholder(':') {
		p.syntaxError()
	}
	v := p.values[p.token]
	if v == nil {
		p.invalid("An expression attribute value used in expression is not defined; attribute value: %s", p.token)
	}
	p.substitute(proto.Size(v))
	return constant(v)
}

func (p *parser) path() *pb.Path {
	path := pathTo(p.name())
	for {
		switch {
		case p.accept("."):
			path.Steps = append(path.Steps, &pb.PathStep{Name: p.name()})
		case p.accept("["):
			index, err := strconv.ParseUint(p.token, 10, 31)
			if err != nil {
				p.syntaxError()
			}
			p.next()
			p.expect("]")
			path.Steps = append(path.Steps, &pb.PathStep{Index: uint32(index)})
		case len(path.Steps) > maxDepth:
			p.invalid("The document path has too many nesting levels; nesting levels: %d", len(path.Steps))
		default:
			return path
		}
	}
}

// distinctPath parses a path that must neither overlap nor conflict with the earlier paths.
func (p *parser) distinctPath(earlier []*pb.Path) *pb.Path {
	path := p.path()
	for _, other := range earlier {
		a, b := other.Steps, path.Steps
		for len(a) > 0 && len(b) > 0 && a[0].Name == b[0].Name && a[0].Index == b[0].Index {
			a, b = a[1:], b[1:]
		}
		const text = "Two document paths %s with each other; must remove or rewrite one of these paths; path one: %s, path two: %s"
		if len(a) == 0 || len(b) == 0 {
			p.invalid(text, "overlap", showPath(other), showPath(path))
		}
		if (a[0].Name == "") != (b[0].Name == "") {
			p.invalid(text, "conflict", showPath(other), showPath(path))
		}
	}
	return path
}

func showPath(path *pb.Path) string {
	steps := make([]string, len(path.Steps))
	for i, s := range path.Steps {
		steps[i] = s.Name
		if s.Name == "" {
			steps[i] = fmt.Sprintf("[%d]", s.Index)
		}
	}
	return "[" + strings.Join(steps, ", ") + "]"
}

func pathTo(name string) *pb.Path {
	return &pb.Path{Steps: []*pb.PathStep{{Name: attributeName(name)}}}
}

func at(path *pb.Path) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_PATH, Path: path}
}

func constant(v *pb.Value) *pb.Expression {
	return &pb.Expression{Kind: pb.Expression_KIND_VALUE, Value: v}
}

func node(kind pb.Expression_Kind, arguments ...*pb.Expression) *pb.Expression {
	return &pb.Expression{Kind: kind, Arguments: arguments}
}

// join combines conditions by AND or OR. It returns nil if there are none.
func join(kind pb.Expression_Kind, terms []*pb.Expression) *pb.Expression {
	switch len(terms) {
	case 0:
		return nil
	case 1:
		return terms[0]
	}
	return node(kind, terms...)
}
