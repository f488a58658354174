package columns

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func withField(field string) string {
	return `{"definitions":{"a/b":{"type":"boolean"},"loop":{"$ref":"#/definitions/loop"}},"required":["x"],
		"properties":{"x":` + field + `,"at":{"type":["string","null"],"format":"date-time"}}}`
}

func nested(levels int) string {
	return strings.Repeat(`{"type":"array","items":`, levels-1) + "{}" + strings.Repeat("}", levels-1)
}

func TestTypes(t *testing.T) {
	for field, want := range map[string]string{
		`{"type":"string","format":"email"}`:             `true,"type":"string"`,
		`{"type":["null","string"],"format":"uuid"}`:     `false,"type":"string"`,
		`{"type":"string","contentEncoding":"base64"}`:   `true,"type":"binary"`,
		`{"type":"integer","maximum":2147483648}`:        `true,"type":"int"`,
		`{"type":"integer","maximum":2147483649}`:        `true,"type":"long"`,
		`{"type":"integer","maximum":1,"minimum":-1e10}`: `true,"type":"long"`,
		`{"type":"number","multipleOf":1e-3}`:            `true,"type":"decimal(38, 3)"`,
		`{"type":"number","multipleOf":10}`:              `true,"type":"decimal(38, 0)"`,
		`{"anyOf":[{"type":"null"},{"type":"number"}]}`:  `false,"type":"double"`,
		`{"type":"integer","enum":[1,2]}`:                `true,"type":"string"`,
		`{"enum":["a",null]}`:                            `false,"type":"string"`,
		`{"$ref":"#/definitions/a~1b"}`:                  `true,"type":"boolean"`,
		`{"type":"object"}`:                              `true,"type":{"type":"map","key-id":3,"key":"string","value-id":4,"value":"string","value-required":false}`,
		`{"properties":{"z":{"type":"array","items":{"type":"boolean"}},"a":{}}}`: `true,"type":{"type":"struct","fields":[` +
			`{"id":3,"name":"z","required":false,"type":{"type":"list","element-id":5,"element":"boolean","element-required":true}},` +
			`{"id":4,"name":"a","required":false,"type":"string"}]}`,
	} {
		s, err := Compile(withField(field), "at")
		got, _ := json.Marshal(s)
		want = `{"type":"struct","schema-id":0,"fields":[{"id":1,"name":"x","required":` + want + `},{"id":2,"name":"at","required":true,"type":"timestamptz"}]}`
		if string(got) != want {
			t.Fatalf("%s: %v\n got %s\nwant %s", field, err, got, want)
		}
		wantStorable(t, s)
	}
	if _, err := Compile(withField(nested(maxDepth)), "at"); err != nil {
		t.Error(err)
	}
}

func TestNewChannelsStoreUUIDsAndTimesAsStrings(t *testing.T) {
	text := withField(`{"properties":{"format":{"type":"string","format" : "uuid"},"e":{"enum":["\"format\":\"time\""]},
		"l":{"type":"array","items":{"type":"string","format":"time"}}}}`)
	for schema, want := range map[string]string{text: "uuid// time//", compiled(t, text).Stored(): "string/uuid/ string/time/"} {
		s, err := Load(schema, "at")
		if err != nil {
			t.Fatal(err)
		}
		x := s.Root.Fields[0].Fields
		id, clock := x[0], x[2].Fields[0]
		if got := fmt.Sprintf("%s/%s/ %s/%s/", id.Kind, id.Form, clock.Kind, clock.Form); got != want || !x[1].Enum[`"format":"time"`] {
			t.Errorf("got %s and the enum %v, want %s", got, x[1].Enum, want)
		}
	}
}

func TestMistakes(t *testing.T) {
	var wide []string
	for i := range maxFields {
		wide = append(wide, fmt.Sprintf(`"f%d":{}`, i))
	}
	for _, c := range [][2]string{
		{`{`, "the schema is not JSON"},
		{"{\r\n\"é\": {},\r\n}", "the schema is not JSON: line 3, column 1: invalid character"},
		{"{\n\n  \"é\": 'a'\n}", "the schema is not JSON: line 3, column 8: invalid character"},
		{"{\n// clicks\n}", "line 2, column 1: invalid character '/'"},
		{"{\"a\": \"b\n\"}", "line 1, column 9: invalid character"},
		{"", "the schema is not JSON: unexpected end of JSON input"},
		{`[]`, "the schema must be described by one JSON object"},
		{`{"type":"string"}`, "the schema must describe an object with properties"},
		{`{"properties":{"x":{}}}`, `the partition column "at" is not a top-level property`},
		{`{"properties":{"at":{"type":"string"}}}`, `the partition column "at" must have the type "string" and the format "date-time"`},
		{withField(nested(maxDepth + 1)), "is nested deeper than 16 levels"},
		{withField(`{"$ref":"#"}`), "is nested deeper than 16 levels"},
		{withField(`{"$ref":"#/definitions/loop"}`), `the schema's field "x" has references that do not end`},
		{withField(`{"$ref":"#/nothing"}`), "which does not exist"},
		{withField(`{"$ref":"http://example.org/x"}`), "only references that begin with #/"},
		{withField(`{"type":["string","integer"]}`), "must have exactly one type other than null"},
		{withField(`{"oneOf":[{"type":"string"},{"type":"integer"}]}`), "combines several schemas"},
		{withField(`{"oneOf":[{"properties":{"a":{"type":"string"}}},{"properties":{"a":{"type":"integer"}}}]}`), `field "x.a" combines several schemas`},
		{withField(`{"properties":{"a":{}},"patternProperties":{"^b":{}}}`), `field "x" has both properties and patternProperties`},
		{withField(`{"properties":{"a":{}},"allOf":[{"additionalProperties":{"type":"string"}}]}`), "has both properties and additionalProperties"},
		{withField(`{"properties":{"a":{}},"$dynamicRef":"#node"}`), "has both properties and $dynamicRef"},
		{withField(`{"type":"array","prefixItems":[{}],"items":{}}`), "has both items and prefixItems"},
		{withField(`{"allOf":[` + listOf(100, `{"$ref":"#/properties/x/a"}`) + `],"a":{"allOf":[` + listOf(100, `{"$ref":"#/properties/x/b"}`) +
			`]},"b":{"allOf":[` + listOf(100, `{}`) + `]}}`), "combines too many schemas"},
		{withField(`{"type":"float"}`), `has the unknown type "float"`},
		{withField(`{"type":"number","multipleOf":0}`), "needs a positive multipleOf"},
		{withField(`{"type":"number","maximum":"1"}`), "has an invalid value for the keyword"},
		{withField(`{"type":"array","items":[{}]}`), `field "x.element" must be described by one JSON object`},
		{withField(`{"type":"object","additionalProperties":false}`), "allows no properties"},
		{withField(`{"properties":{"a":{},"A":{}}}`), `field "x.A" occurs twice`},
		{withField(`{"properties":{"":{}}}`), "1 to 255 bytes"},
		{withField(`{"properties":{` + strings.Join(wide, ",") + `}}`), "more than 2000 fields"},
	} {
		if _, err := Compile(c[0], "at"); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("got %v, want %s", err, c[1])
		}
	}
}

func FuzzCompile(f *testing.F) {
	f.Add(withField(`{"type":"object","additionalProperties":{"anyOf":[{"type":"null"},{"$ref":"#/definitions/a~1b"}]}}`))
	f.Add(withField(`{"type":"array","items":{"properties":{"a":{"enum":[1,"b"]},"c":{"type":"number","multipleOf":0.1}}}}`))
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := Compile(text, "at"); err == nil {
			schema, _ := json.Marshal(s)
			if ids, err := s.IDsIn(schema); err != nil || !slices.Equal(ids, s.OriginalIDs()) || s.Fits(schema) != nil {
				t.Fatal(ids, err, s.Fits(schema))
			}
			wantStorable(t, s)
		}
	})
}
