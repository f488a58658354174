package yamlfile

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"go.yaml.in/yaml/v3"
)

type sample struct {
	Items []struct {
		Name   string            `yaml:"name"`
		On     bool              `yaml:"on"`
		Count  uint32            `yaml:"count"`
		At     time.Time         `yaml:"at,omitempty"`
		Tags   []string          `yaml:"tags"`
		Quotas map[string]string `yaml:"quotas"`
	} `yaml:"items"`
}

func TestSavedFormsGiveTheSameValues(t *testing.T) {
	const clean = `items:
  - &first {name: 010, on: TRUE, count: 0x10, at: 2027-01-31 12:00, tags: [1.10, ~, é], quotas: {a: 1e6, b: }}
  -
  - <<: *first
    name: 2026-01-31T12:00:00Z
    on: "off"
`
	const rest = " 16 2027-01-31 12:00:00 +0000 UTC [1.10 é] map[a:1e6 b:]}"
	const want = "{[{010 true" + rest + " {2026-01-31T12:00:00Z false" + rest + "]}"
	var wide []byte
	for _, u := range utf16.Encode([]rune(clean)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	for _, text := range []string{
		clean, "\ufeff" + clean, strings.ReplaceAll(clean, "\n", "\r\n"), "\xff\xfe" + string(wide), "---\n" + clean + "---\n# end\n",
	} {
		var s sample
		if err := Decode([]byte(text), "items", &s); err != nil || fmt.Sprint(s) != want {
			t.Errorf("%q: got %v, %v", text, s, err)
		}
	}
}

func TestErrorsNameLineAndCause(t *testing.T) {
	leak := regexp.MustCompile(`hush|\n|!!|unmarshal|yaml[.:]|string|uint|struct|\[\]\w|map\[`)
	for text, want := range map[string]string{
		"items:\n\t- name: hush":                      "line 2: the YAML here or below is not valid",
		"items:\n  - name: hush\n\n\ton: true":        "line 4: the YAML here or below is not valid",
		"\titems: []":                                 "line 1: the YAML here or below is not valid",
		"items: []\n---\nitems: []":                   "line 2: the file has more than one document",
		"items:\n  - name: caf\xe9":                   "line 2: this is not UTF-8",
		"i\x00:\x00\n\x00":                            "line 1: this is not UTF-8",
		"items:\n  - name: *hush":                     "line 2: the YAML here or below is not valid: unknown anchor;",
		"items:\n  - tags: [*]":                       "line 2: the YAML here or below is not valid",
		"items:\n  - name: @hush":                     "line 2: the YAML here or below is not valid",
		"items:\n  - name: hush: hush":                "line 2: the YAML here or below is not valid",
		"items:\n  - name:\u00a0hush\n    on: true":   "no-break spaces",
		"items: hush":                                 "line 1: items must be a list",
		"items: [hush]":                               "line 1: an entry of items must have fields",
		"items:\n  - tags: hush":                      "line 2: tags must be a list",
		"items:\n  - name: [hush]":                    "line 2: name must be a single value",
		"items:\n  - name: !!int hush":                "line 2: name must be a single value",
		"items:\n  - on: hush":                        "line 2: on: want true or false",
		"items:\n  - count: -1":                       "line 2: count: want a whole number",
		"items:\n  - at: hush":                        "line 2: at: want a time",
		"items:\n  - quotas: {{hush}}":                "line 2: want a name before the colon",
		"items:\n  - nmae: hush":                      "line 2: nmae is not a known field here: want one of name, on,",
		"items:\n  - name: hush\n    name: hush":      "line 3: name is already defined in line 2",
		"items:\n  - <<: hush":                        "line 2: an entry of items has a << that can't be merged",
		"items:\n  - &a {<<: *a}":                     "can't be merged",
		"items: &a [*a]":                              "must have fields",
		"- hush":                                      "line 1: the file must have fields",
		strings.Repeat("hush", 11) + ": 1\nitems: []": "line 1: a value is not a known field",
		"# nothing":                                   `there is no list "items"`,
	} {
		if err := Decode([]byte(text), "items", new(sample)); err == nil || !strings.Contains(err.Error(), want) || leak.MatchString(err.Error()) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestBlankIsNotAbsent(t *testing.T) {
	var f struct {
		Null   yaml.Node `yaml:"a"`
		Spaces yaml.Node `yaml:"b"`
		Alias  yaml.Node `yaml:"c"`
		Zero   yaml.Node `yaml:"d"`
		Absent yaml.Node `yaml:"e"`
	}
	if err := Decode([]byte("a: &x\nb: ' '\nc: *x\nd: 0"), "a", &f); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(IsBlank(f.Null), IsBlank(f.Spaces), IsBlank(f.Alias), IsBlank(f.Zero), IsBlank(f.Absent)); got != "true true true false false" {
		t.Error(got)
	}
}
