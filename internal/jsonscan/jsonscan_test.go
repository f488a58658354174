package jsonscan

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

const sample = `{"id":1234567,"time":"2026-12-24T08:00:00.123Z","user":{"name":"Zoë \"Z\" \u00e9","tags":["a", "b"],` +
	`"paid":true,"ref":null},"price":-12.5e+3,"url":"https://shop.example.org/products/1234567?campaign=winter","items":[{},[],0,false]}`

// decode builds by a walk what encoding/json decodes.
func decode(value []byte) any {
	switch {
	case IsObject(value):
		object := map[string]any{}
		for name, member := range Members(value) {
			object[decode(name).(string)] = decode(member)
		}
		return object
	case IsArray(value):
		array := []any{}
		for element := range Elements(value) {
			array = append(array, decode(element))
		}
		return array
	case IsString(value) && bytes.ContainsRune(value, '\\'):
		return string(Text(value))
	case IsString(value):
		return string(bytes.Runes(Text(value)))
	case IsNumber(value):
		return json.Number(value)
	}
	return map[string]any{"true": true, "false": false}[string(value)]
}

func agrees(t *testing.T, b []byte) {
	valid := json.Valid(b)
	if Valid(b) != valid || (Rules{UTF8: true}).Valid(b) != (valid && utf8.Valid(b)) {
		t.Fatalf("%.300q: want %v", b, valid)
	}
	var want any
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if got := decode(Trim(b)); valid && (d.Decode(&want) != nil || !reflect.DeepEqual(got, want)) {
		t.Fatalf("%.300q: the walk finds %q, want %q", b, got, want)
	}
}

func TestEachChangeOfOneByte(t *testing.T) {
	for i := range len(sample) {
		agrees(t, []byte(sample[:i]))
		agrees(t, []byte(sample[i:]))
		for c := range 256 {
			b := []byte(sample)
			b[i] = byte(c)
			agrees(t, b)
		}
	}
}

func TestDeepestNesting(t *testing.T) {
	for _, depth := range []int{maxDepth, maxDepth + 1} {
		agrees(t, []byte(strings.Repeat("[", depth)+strings.Repeat("]", depth)))
	}
}

func FuzzAgainstStandardLibrary(f *testing.F) {
	for _, seed := range []string{
		sample, "-", "01", "1.e1", " 1 ", "[1,]", `{"a":1,}`, "\"\ufffd\"", "\ufeff1", `"a\tb\ud83d\ude00\ud83d"`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) { agrees(t, b) })
}

func BenchmarkValid(b *testing.B) {
	for name, valid := range map[string]func([]byte) bool{"own": Valid, "standard": json.Valid} {
		b.Run(name, func(b *testing.B) {
			data := []byte(sample)
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				valid(data)
			}
		})
	}
}
