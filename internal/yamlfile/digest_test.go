package yamlfile

import (
	"fmt"
	"testing"
)

func TestDigestIgnoresOnlyFormatting(t *testing.T) {
	if Digest([]byte("keys:")) != Digest([]byte("keys: []")) {
		t.Error("empty lists differ")
	}
	want := Digest([]byte("keys: [{id: a, secret: 010, on: [x, y]}, {id: b, on: [x, y]}]"))
	for text, same := range map[string]bool{
		"\ufeff# keys\r\nkeys:\r\n- on: [y, 'x']\r\n  id: b\r\n- {secret: \"010\", id: a, on: [x, y]}\r\n": true,

		"keys: [{id: a, secret: 010, on: &s [x, y]}, {id: b, on: *s}]":       true,
		"keys: [&b {id: b, on: [x, y]}, {<<: *b, id: a, secret: 010}]":       true,
		"keys: [{id: a, secret: 10, on: [x, y]}, {id: b, on: [x, y]}]":       false,
		"keys: [{id: b, secret: 010, on: [x, y]}, {id: a, on: [x, y]}]":      false,
		"keys: [{id: a, secret: 010, on: [xy]}, {id: b, on: [x, y]}]":        false,
		"keys: [{id: a, secret: 010, on: [x, y]}, {id: b, on: [x, y], z: }]": false,
		"keys: [{id: a, secret: 010, on: [x, y]}]":                           false,
	} {
		if (Digest([]byte(text)) == want) != same {
			t.Errorf("%q: want the same digest: %t", text, same)
		}
	}
}

func TestDigestEndsDespiteAliases(t *testing.T) {
	text := "cycle: &c [*c]\nmerge: &m {x: {<<: *m}}\na0: &a0 [x]\n"
	for i := range 100 {
		text += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	if Digest([]byte(text)) == Digest(nil) {
		t.Error("the file was not read")
	}
}
