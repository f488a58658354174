package rows

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"

	"shardstream/internal/columns"
)

func compile(t testing.TB, text string) *columns.Schema {
	t.Helper()
	s, err := columns.Load(text, "at")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// withField returns a schema whose first column is x.
func withField(t testing.TB, field string) *columns.Schema {
	return compile(t, `{"properties":{"x":`+field+`,"at":{"type":"string","format":"date-time"}}}`)
}

func record(x string) []byte { return []byte(`{"at":"1970-01-01T00:00:00Z","x":` + x + `}`) }

func show(row Row, p *Problem) string {
	if p != nil {
		return p.Code + ": " + p.Message
	}
	var values []string
	for _, v := range row.columns[0] {
		text := v.String()
		if v.Kind() == parquet.FixedLenByteArray {
			text = fmt.Sprintf("%x", v.ByteArray())
		}
		if v.RepetitionLevel() > 0 || v.DefinitionLevel() != 1 {
			text += fmt.Sprintf("/r%dd%d", v.RepetitionLevel(), v.DefinitionLevel())
		}
		values = append(values, text)
	}
	return strings.Join(values, " ")
}

func TestValues(t *testing.T) {
	const bad = `SCHEMA_MISMATCH: field "x`
	format := func(name string) string { return `{"type":"string","format":"` + name + `"}` }
	for field, cases := range map[string]map[string]string{
		`{"type":"string"}`: {
			`"a\"\u00e9\ud83d\ude00\ud83d"`: "a\"é😀\ufffd", `null`: "<null>/r0d0", `1`: bad + `" is not a string`,
			`"a","x":"b"`: bad + `" occurs twice`, `"a","\u0078":null`: bad + `" occurs twice`, `"a","y":1,"y":2`: "a",
			"\"\xff\"": "INVALID_UTF8", "\"\n\"": "INVALID_JSON", `"\x"`: "INVALID_JSON", `"a",`: "INVALID_JSON", `"a"}{`: "INVALID_JSON", `1,`: "INVALID_JSON",
			`"a","y":` + strings.Repeat("[ ", 128) + strings.Repeat("]", 128): "a",
			`"a","y":` + strings.Repeat("[", 129) + strings.Repeat("]", 129):  "INVALID_JSON: the record is nested deeper",
			`"a","y":` + strings.Repeat("[", 1e6):                             "INVALID_JSON",
		},
		`{"type":"integer","maximum":5}`: {`-2147483648`: "-2147483648", `2147483648`: bad, `1.0`: "1", `1.5`: bad, `"1"`: bad, `01`: "INVALID_JSON"},
		`{"type":"integer"}`: {
			`9223372036854775807`: "9223372036854775807", `9223372036854775808`: bad, `-9223372036854775809`: bad, `18446744073709551617`: bad,
			`-0`: "0", `12E+2`: "1200", `1200e-2`: "12", `0e99999999999999999999`: "0", `1e99999999999999999999`: bad, `1e-99999999999999999999`: bad,
			"1" + strings.Repeat("0", 1e6): bad,
		},
		`{"type":"number"}`:                   {`-1.5e3`: "-1500", `1e999`: bad, `NaN`: "INVALID_JSON"},
		`{"type":"number","multipleOf":0.05}`: {`2.550`: "000000000000000000000000000000ff", `-0.01`: strings.Repeat("f", 32), `0.001`: bad, `1e36`: bad},
		`{"type":"boolean"}`:                  {`true`: "true", `false`: "false", `0`: bad},
		`{"enum":["a",1]}`:                    {`"a"`: "a", `1`: "1", `"b"`: bad + `" is not a value of its enum`},
		`true`:                                {`"a"`: "a", ` {"b": [1]} `: `{"b": [1]}`},
		format("date-time"): {
			`"1970-01-01t01:00:00.0000019+01:00"`: "1", `"1969-12-31 23:59:60z"`: "-1000000", `"1970-01-01T00:00:00"`: "0",
			`"1970-02-30T00:00:00Z"`: bad, `"0000-01-01T00:00:00Z"`: bad, `"9999-12-31T23:00:00-02:00"`: bad, `0`: bad,
		},
		format("date"):             {`"1969-12-31"`: "-1", `"1970-01-01T00:00:00Z"`: bad, `""`: bad},
		format("time"):             {`"00:00:01.5"`: "1500000", `"00:00:00+01:00"`: "82800000000", `"24:00:00"`: bad},
		format("uuid"):             {`"F81D4FAE-7dec-11d0-a765-00a0c91e6bf6"`: "f81d4fae7dec11d0a76500a0c91e6bf6", `"f81d4fae7dec11d0a76500a0c91e6bf6"`: bad},
		format("shardstream:time"): {`"00:00:00+01:00"`: "00:00:00+01:00", `"24:00:00"`: bad + `" is not a time`},
		format("shardstream:uuid"): {`"F81D4FAE-7dec-11d0-a765-00a0c91e6bf6"`: "F81D4FAE-7dec-11d0-a765-00a0c91e6bf6", `"f81d"`: bad + `" is not a UUID`},
		format("byte"):             {`"YT8\/"`: "a??", `"YQ"`: bad},
		`{"type":"array","items":{"type":"array","items":{"type":"integer"}}}`: {
			`[[1,2],[],[3]]`: "1/r0d3 2/r2d3 <null>/r1d2 3/r1d3", `[]`: "<null>", `[null]`: bad + `.element" is missing or null`, `{}`: bad,
			"[" + strings.Repeat("[],", maxValues) + "[]]": "SCHEMA_MISMATCH: the record makes more than",
		},
		`{"type":"object","additionalProperties":{"type":"integer"}}`: {
			`{"a":1,"b":2}`: "a/r0d2 b/r1d2", `{"secret":1,"secret":1}`: bad + `" has the same key twice`, `{"secret":"secret"}`: bad + `.value" is not a number`,
		},
		`{"properties":{"y":{"type":"integer"}},"required":["y"]}`: {`{"y":1}`: "1", `{}`: bad + `.y" is missing or null`, `null`: "<null>/r0d0"},
	} {
		c := NewConverter(withField(t, field), false)
		for x, want := range cases {
			row, p := c.Convert(record(x))
			if got := show(row, p); got != want && (p == nil || !strings.HasPrefix(got, want)) || strings.Contains(got, "secret") {
				t.Errorf("%s, %.60s: got %s, want %s", field, x, got, want)
			}
		}
	}
}

func TestHour(t *testing.T) {
	for micros, want := range map[int64]int32{0: 0, 3600e6 - 1: 0, 3600e6: 1, -1: -1, -3600e6: -1, -3600e6 - 1: -2} {
		if got := (Row{Micros: micros}).Hour(); got != want {
			t.Errorf("%d µs are in hour %d, want %d", micros, got, want)
		}
	}
}

func TestRegistryHeader(t *testing.T) {
	wrap := func(compression byte, text []byte) []byte {
		b := bytes.NewBuffer(append([]byte{3, compression}, make([]byte, 16)...))
		if compression != 5 {
			return append(b.Bytes(), text...)
		}
		w, _ := zlib.NewWriterLevel(b, zlib.BestSpeed)
		_, _ = w.Write(text)
		_ = w.Close()
		return b.Bytes()
	}
	schema, text := withField(t, `{"type":"integer"}`), record("7")
	c := NewConverter(schema, true)
	for i, x := range []struct {
		record []byte
		want   string
	}{
		{wrap(5, text)[:19], "DESERIALIZATION_ERROR"},
		{wrap(0, text), "7"},
		{wrap(5, text), "7"},
		{wrap(5, text)[:40], "DESERIALIZATION_ERROR"},
		{wrap(5, append(bytes.Repeat([]byte(" "), maxInflated), text...)), "DESERIALIZATION_ERROR"},
		{wrap(5, text), "7"},
		{wrap(1, text), "INVALID_SCHEMA"},
		{text, "INVALID_SCHEMA"},
	} {
		if got := show(c.Convert(x.record)); !strings.HasPrefix(got, x.want) {
			t.Errorf("record %d: got %s, want %s", i, got, x.want)
		}
	}
	if _, p := NewConverter(schema, false).Convert(wrap(0, text)); p != hasHeader {
		t.Errorf("a channel for plain JSON finds %v", p)
	}
}

func allTypes(t testing.TB) (*Converter, [][]byte) {
	schema, err := os.ReadFile("../testdata/types.schema.json")
	records, err2 := os.ReadFile("../testdata/types.jsonl")
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	return NewConverter(compile(t, string(schema)), false), bytes.Split(records, []byte("\n"))
}

// FuzzConvert checks that each row comes from valid JSON, and that a Parquet file returns it unchanged.
func FuzzConvert(f *testing.F) {
	c, records := allTypes(f)
	for _, r := range records {
		f.Add(r)
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		row, p := c.Convert(record)
		if valid := json.Valid(record) && utf8.Valid(record); p == nil && !valid || (p == notJSON || p == notUTF8) && valid {
			t.Fatalf("valid: %v, problem: %v", valid, p)
		}
		if p != nil {
			return
		}
		file := c.NewFile("NONE")
		if err := file.Add(row); err != nil {
			t.Fatal(err)
		}
		content, err := file.Close()
		if err != nil {
			t.Fatal(err)
		}
		got := make([]parquet.Row, 1)
		if n, err := parquet.NewReader(bytes.NewReader(content)).ReadRows(got); n != 1 || !got[0].Equal(parquet.MakeRow(row.columns...)) {
			t.Fatalf("read %+v (%v), want %+v", got, err, row.columns)
		}
	})
}

// FuzzDecimals compares decimals with the standard library.
func FuzzDecimals(f *testing.F) {
	for _, seed := range []string{"-120.50e1", "0.001", "1e35", "100e-4"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		number := []byte(text)
		if _, exponent, _ := strings.Cut(strings.ToLower(string(number)), "e"); !isNumber(number) || len(exponent) > 4 {
			return
		}
		want, _ := new(big.Rat).SetString(string(number))
		want.Mul(want, big.NewRat(100, 1))
		hi, lo, ok := scaled(number, 2)
		got := big.NewInt(int64(hi))
		got.Add(got.Lsh(got, 64), new(big.Int).SetUint64(lo))
		if fits := want.IsInt() && len(new(big.Int).Abs(want.Num()).String()) <= columns.Precision; ok != fits || ok && got.Cmp(want.Num()) != 0 {
			t.Fatalf("got %v (%v), want %v", got, ok, want)
		}
	})
}

func BenchmarkRecordToFile(b *testing.B) {
	c, records := allTypes(b)
	file := c.NewFile("ZSTD")
	b.SetBytes(int64(len(records[0])))
	b.ReportAllocs()
	for b.Loop() {
		row, _ := c.Convert(records[0])
		if err := file.Add(row); err != nil {
			b.Fatal(err)
		}
	}
}
