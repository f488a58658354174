package columns

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
)

// addedKeyword marks the fields that an update has added to a stored schema.
const addedKeyword = "shardstream:added"

// Stored returns the text that a channel keeps, from which Load makes the same columns. It is a JSON Schema in
// which one schema describes each field, so gateways of all releases agree on the columns.
func (s *Schema) Stored() string {
	w := storedWriter{enumNumbers: make(map[uintptr]int)}
	root := w.keywords(s.Root)
	return fmt.Sprintf(`{%s,"definitions":{%s}}`, root, strings.Join(w.enums, ","))
}

// Digest identifies the columns. It does not depend on their order, or on the updates that have led to them.
func (s *Schema) Digest() string {
	root := s.Root.clone(func(f *Field) bool {
		f.Added, f.Ignored = false, nil
		if f.Form != "" { // an older channel has a time or uuid column here, and must get the same digest
			f.Kind, f.Form = f.Form, ""
		}
		return true
	})
	root.sortByName()
	return fmt.Sprintf("%x", sha256.Sum256([]byte((&Schema{Root: root}).Stored())))
}

func (f *Field) sortByName() {
	slices.SortFunc(f.Fields, func(a, b *Field) int { return strings.Compare(a.Name, b.Name) })
	for _, child := range f.Fields {
		child.sortByName()
	}
}

// storedWriter writes an enum once, because any number of fields can share it.
type storedWriter struct {
	enums       []string
	enumNumbers map[uintptr]int // by the address of the map
}

// keywords returns the JSON Schema for the values of a field other than null, without its braces.
func (w *storedWriter) keywords(f *Field) string {
	switch f.Kind {
	case Struct:
		return w.structKeywords(f)
	case List:
		return `"type":"array","items":` + w.item(f.Fields[0])
	case Map:
		return `"type":"object","additionalProperties":` + w.item(f.Fields[1])
	case Boolean:
		return `"type":"boolean"`
	case Int:
		return fmt.Sprintf(`"type":"integer","maximum":%d`, math.MaxInt32)
	case Long:
		return `"type":"integer"`
	case Double:
		return `"type":"number"`
	case Decimal:
		return fmt.Sprintf(`"type":"number","multipleOf":1e-%d`, f.Scale)
	case Binary:
		return `"type":"string","contentEncoding":"base64"`
	case Timestamp:
		return `"type":"string","format":"date-time"`
	case Date, Time, UUID:
		return fmt.Sprintf(`"type":"string","format":%q`, f.Kind)
	}
	switch {
	case f.Enum != nil:
		return fmt.Sprintf(`"$ref":"#/definitions/%d"`, w.enum(f))
	case f.AnyJSON:
		return `"title":"any"` // a schema without a type; the keyword only keeps the text from being empty
	case f.Form != "":
		return fmt.Sprintf(`"type":"string","format":%q`, formPrefix+f.Form)
	}
	return `"type":"string"`
}

func (w *storedWriter) structKeywords(f *Field) string {
	var properties, required []string
	for _, member := range f.Fields {
		keywords := w.keywords(member)
		if member.Added && !f.Added {
			keywords += fmt.Sprintf(",%q:true", addedKeyword)
		}
		properties = append(properties, fmt.Sprintf("%s:{%s}", quote(member.Name), keywords))
		if member.Required {
			required = append(required, quote(member.Name))
		}
	}
	keywords := fmt.Sprintf(`"type":"object","required":[%s],"properties":{%s}`, strings.Join(required, ","), strings.Join(properties, ","))
	if f.Ignored != nil {
		names, _ := json.Marshal(slices.Sorted(maps.Keys(f.Ignored))) // can't fail for strings
		keywords += fmt.Sprintf(",%q:%s", IgnoreKeyword, names)
	}
	return keywords
}

// item returns the schema of a List's element or of a Map's value.
func (w *storedWriter) item(f *Field) string {
	if f.Required {
		return "{" + w.keywords(f) + "}"
	}
	return `{"anyOf":[{"type":"null"},{` + w.keywords(f) + "}]}"
}

// enum returns the number of the definition with a field's enum.
func (w *storedWriter) enum(f *Field) int {
	address := reflect.ValueOf(f.Enum).Pointer()
	if number, known := w.enumNumbers[address]; known {
		return number
	}
	var values []string
	for _, text := range slices.Sorted(maps.Keys(f.Enum)) {
		// The column does not distinguish the number 1 from the string "1", so either form may stand for both.
		isJSON := f.AnyJSON && json.Valid([]byte(text)) && text == strings.TrimSpace(text) && text != "null" && text[0] != '"'
		if !isJSON {
			text = quote(text)
		}
		values = append(values, text)
	}
	number := len(w.enums)
	w.enumNumbers[address] = number
	w.enums = append(w.enums, fmt.Sprintf(`"%d":{"enum":[%s]}`, number, strings.Join(values, ",")))
	return number
}

func quote(text string) string {
	quoted, _ := json.Marshal(text) // can't fail for a string
	return string(quoted)
}
