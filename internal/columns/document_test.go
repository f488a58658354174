package columns

import (
	"slices"
	"testing"
)

func TestDocumentKeepsAllThatEncodingJSONAccepts(t *testing.T) {
	root := readDocument(" {\"a\": 1, \"a\" : [ 1e999 , {} ],\n\"\\ud800\": \"\xff\", \"b/~\\u0063\": null} ")

	var got []string
	for _, v := range slices.Concat(root.children, root.member("a").children) {
		got = append(got, v.name+"="+v.text)
	}
	if want := []string{"a=1", "a=[ 1e999 , {} ]", "\ufffd=\"\xff\"", "b/~c=null", "=1e999", "={}"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if found, err := root.target("#/b~1~0c"); !found.is("null") {
		t.Errorf("got %v, %v", found, err)
	}
}

func BenchmarkReadDocument(b *testing.B) {
	schema := `{"properties":{` + listOf(500, `"p%d": {"type": ["integer", "null"], "maximum": 100}`) + `}}`
	b.SetBytes(int64(len(schema)))
	for b.Loop() {
		readDocument(schema)
	}
}
