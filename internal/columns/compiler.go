package columns

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file turns a JSON Schema into columns. Several schemas can describe one field, through keywords such as $ref, allOf
// and anyOf. The compiler collects them as the field's parts, and chooses the parts that decide the column's type. It then
// compiles the field's children from all parts.

// maxSteps bounds the work for a schema whose references multiply.
const maxSteps = 500_000

var errTooComplex = errors.New("combines too many schemas")

// compiler is the state of one compilation.
type compiler struct {
	document *value
	// stored means that the text is a channel's stored schema. There, exactly one schema describes each field, so the keywords
	// beside a $ref do not affect the type (see define). These rules must never change, or existing channels would get other
	// columns.
	stored  bool
	paths   map[string]bool // in lower case
	steps   int
	ignored int // how many names the fields' IgnoreKeywords have had
}

// part is one of the schemas that together describe a field.
type part struct {
	use
	*definition
}

// inner returns the use of a schema that p has for one of the field's children. A nil schema allows all values. If p applies only
// to some values of the field, its schema for the child is conditional.
func (p part) inner(schema *value) use {
	if schema == nil {
		schema = &value{text: "true"}
	}
	if p.scope == always {
		return use{schema: schema}
	}
	return use{schema: schema, scope: conditional}
}

// child is a field below another field, before it is compiled.
type child struct {
	name          string
	uses          []use
	mayBeRequired bool // the parent always has this child; it is Required unless it allows null
}

func problem(path string, err error) error {
	if path == "" {
		return fmt.Errorf("the schema %w", err)
	}
	return fmt.Errorf("the schema's field %q %w", path, err)
}

// field compiles a child of parent, and all fields below it.
func (c *compiler) field(parent *Field, declared child, depth int) (*Field, error) {
	name, path := declared.name, declared.name
	if parent.Path != "" {
		path = parent.Path + "." + name
	}
	switch lower := strings.ToLower(path); {
	case depth > maxDepth:
		return nil, problem(path, fmt.Errorf("is nested deeper than %d levels", maxDepth))
	case len(c.paths) > maxFields:
		return nil, fmt.Errorf("the schema has more than %d fields", maxFields)
	case depth > 0 && (name == "" || len(name) > 255):
		return nil, problem(parent.Path, errors.New("has a property whose name does not have 1 to 255 bytes"))
	case c.paths[lower]:
		return nil, problem(path, errors.New("occurs twice; query engines ignore the case of names"))
	default:
		c.paths[lower] = true
	}
	f, children, err := c.describe(declared.uses)
	if err != nil {
		return nil, problem(path, err)
	}
	f.Name, f.Path = name, path
	f.Required = f.Required && declared.mayBeRequired
	isMarkedAdded := c.stored && declared.uses[0].schema.member(addedKeyword).is("true")
	f.Added = parent.Added || isMarkedAdded
	for _, next := range children {
		compiled, err := c.field(f, next, depth+1)
		if err != nil {
			return nil, err
		}
		f.Fields = append(f.Fields, compiled)
	}
	return f, nil
}

// describe returns the type of a field and its children.
func (c *compiler) describe(all []use) (f *Field, children []child, err error) {
	var parts []part
	for _, u := range all {
		if parts, err = c.appendParts(parts, u, 0); err != nil {
			return nil, nil, err
		}
	}
	deciding := decidingParts(parts)
	if f, err = commonType(deciding); err != nil {
		return nil, nil, err
	}
	switch {
	case f.Kind == List:
		children, err = c.element(parts, deciding)
	case f.Kind == Struct && hasProperties(parts, deciding[0].scope):
		children, err = c.properties(parts)
	case f.Kind == Struct:
		f.Kind = Map
		children, err = c.entries(parts, deciding)
	case !c.stored && (f.Kind == UUID || f.Kind == Time):
		// Spark can't open a table with a time column, and misses rows when it filters by a uuid column.
		f.Kind, f.Form = String, f.Kind
	}
	if err == nil {
		f.Ignored, err = c.ignoredNames(f.Kind, parts, children)
	}
	return f, children, err
}

// ignoredNames returns the value for Field.Ignored. It refuses a name whose values would still reach the table.
func (c *compiler) ignoredNames(kind Kind, parts []part, children []child) (names map[string]bool, _ error) {
	for _, p := range parts {
		for _, name := range p.Ignore {
			c.ignored++
			switch {
			case kind != Struct:
				return nil, fmt.Errorf("has %s, but no properties", IgnoreKeyword)
			case c.ignored > maxFields || len(name) > 255:
				return nil, fmt.Errorf("exceeds the limit of %s: %d names in the whole schema, of 255 bytes each", IgnoreKeyword, maxFields)
			case slices.ContainsFunc(children, func(property child) bool { return property.name == name }):
				return nil, fmt.Errorf("has %q both in properties and in %s", name, IgnoreKeyword)
			case names == nil:
				names = make(map[string]bool)
			}
			names[name] = true
		}
	}
	return names, nil
}

// appendParts appends a schema, and all schemas that it refers to or combines.
func (c *compiler) appendParts(parts []part, u use, depth int) (_ []part, err error) {
	c.steps++
	switch {
	case c.steps > maxSteps:
		return nil, errTooComplex
	case depth == maxDepth:
		return nil, errors.New("has references that do not end")
	case u.scope != always && u.schema.is("false"): // no value matches this choice, so it adds nothing
		return parts, nil
	case u.schema.definition == nil:
		if u.schema.definition, err = c.define(u.schema); err != nil {
			return nil, err
		}
	}
	d := u.schema.definition
	if d.base != nil {
		if parts, err = c.appendParts(parts, use{d.base, u.scope, u.nullable}, depth+1); err != nil {
			return nil, err
		}
	}
	if !d.isAlias {
		parts = append(parts, part{u, d})
	}
	for _, other := range d.others {
		if parts, err = c.appendParts(parts, use{other.schema, max(u.scope, other.scope), u.nullable || other.nullable}, depth+1); err != nil {
			return nil, err
		}
	}
	return parts, nil
}

// decidingParts returns the parts whose values the column must hold. The result is empty if any value is allowed.
//
// The first part that always applies and has a type is enough, because the other parts can only narrow it. Without such a part, a
// value can match any of the field's alternatives, so they all decide. Conditional parts decide only if no part always applies,
// as for a property that only a "then" declares.
func decidingParts(parts []part) (deciding []part) {
	if i := slices.IndexFunc(parts, func(p part) bool { return p.scope == always && p.hasType() }); i >= 0 {
		return parts[i : i+1]
	}
	wanted := conditional
	if slices.ContainsFunc(parts, func(p part) bool { return p.scope == always }) {
		wanted = alternative
	}
	for _, p := range parts {
		if p.scope == wanted && !p.isNull() && (p.hasType() || p.schema.member("const") != nil) {
			deciding = append(deciding, p)
		}
	}
	return deciding
}

// commonType returns a column that holds the values of all parts.
func commonType(parts []part) (*Field, error) {
	if len(parts) == 0 {
		return &Field{Kind: String, AnyJSON: true}, nil
	}
	f := parts[0].column
	f.Required = parts[0].scope == always && !parts[0].nullable && !parts[0].allowsNull
	for i, p := range parts {
		switch other := p.column; {
		case p.typeErr != nil:
			return nil, p.typeErr
		case i == 0:
		case f.Kind == Int && other.Kind == Long, f.Kind == Long && other.Kind == Int:
			f.Kind = Long
		case f.Kind != other.Kind || f.Scale != other.Scale:
			return nil, errors.New("combines several schemas with different types; a column has one type, and may allow null")
		default:
			f.AnyJSON = f.AnyJSON || other.AnyJSON
			f.Enum, f.Form = nil, ""
		}
	}
	return &f, nil
}

// hasProperties reports whether an object is a Struct, and not a Map. deciding is the scope of the parts that decide its type.
// Properties in a conditional part count only if such parts decide. Otherwise the object stays a Map, which holds those
// properties too.
func hasProperties(parts []part, deciding scope) bool {
	return slices.ContainsFunc(parts, func(p part) bool {
		return p.scope <= max(deciding, alternative) && p.Properties != nil && !p.Properties.is("null") && !p.Properties.isEmptyObject()
	})
}

// properties returns the fields of a Struct, in the order of their first declaration.
func (c *compiler) properties(parts []part) (children []child, err error) {
	index := make(map[string]int)
	for _, p := range parts {
		if keyword := p.unnamedFields(); keyword != "" && !c.stored {
			return nil, fmt.Errorf("has both properties and %s, whose fields can't become columns; list them in properties, or remove the keyword", keyword)
		}
		if p.Properties == nil || p.Properties.is("null") {
			continue
		}
		if !p.Properties.isObject() {
			return nil, errors.New(`has an invalid value for the keyword "properties"`)
		}
		c.steps += len(p.Properties.children)
		if c.steps > maxSteps {
			return nil, errTooComplex
		}
		for _, member := range p.Properties.children {
			if p.scope != always && member.is("false") {
				continue
			}
			i, known := index[member.name]
			if !known {
				i = len(children)
				index[member.name] = i
				children = append(children, child{name: member.name})
			}
			children[i].uses = append(children[i].uses, p.inner(member))
		}
	}
	if len(children) == 0 {
		return nil, errNoProperties
	}
	for _, p := range parts {
		if p.scope == always && len(p.required) > 0 {
			c.steps += len(children)
			for i := range children {
				children[i].mayBeRequired = children[i].mayBeRequired || p.required[children[i].name]
			}
		}
		if c.steps > maxSteps {
			return nil, errTooComplex
		}
	}
	return children, nil
}

var errNoProperties = errors.New("is an object that allows no properties")

// unnamedFields returns a keyword that declares fields without naming them, or "".
func (p part) unnamedFields() string {
	for _, keyword := range []string{"additionalProperties", "unevaluatedProperties", "patternProperties"} {
		if v := p.schema.member(keyword); v != nil && len(v.children) > 0 {
			return keyword
		}
	}
	for _, keyword := range []string{"$dynamicRef", "$recursiveRef"} {
		if p.schema.member(keyword) != nil {
			return keyword
		}
	}
	return ""
}

// element returns the only child of a List.
func (c *compiler) element(parts, deciding []part) ([]child, error) {
	element := child{name: "element", mayBeRequired: true}
	for _, p := range parts {
		if p.Items != nil || p.schema == deciding[0].schema {
			element.uses = append(element.uses, p.inner(p.Items))
		}
		if c.stored {
			continue
		}
		if p.schema.member("prefixItems") != nil && p.Items != nil {
			return nil, errors.New("has both items and prefixItems; the elements of a list have one type")
		}
		if contains := p.schema.member("contains"); contains != nil {
			element.uses = append(element.uses, use{schema: contains, scope: conditional})
		}
	}
	return []child{element}, nil
}

// entries returns the two children of a Map.
func (c *compiler) entries(parts, deciding []part) ([]child, error) {
	key := child{name: "key", uses: []use{{schema: readDocument(`{"type":"string"}`)}}, mayBeRequired: true}
	values := child{name: "value", mayBeRequired: true}
	for _, p := range parts {
		switch {
		case !c.stored && p.schema.member("patternProperties") != nil: // the type of a value depends on its key
			values.uses = append(values.uses, p.inner(nil))
		case p.scope == always && p.AdditionalProperties.is("false"):
			return nil, errNoProperties
		case p.AdditionalProperties != nil || p.schema == deciding[0].schema:
			values.uses = append(values.uses, p.inner(p.AdditionalProperties))
		}
	}
	return []child{key, values}, nil
}
