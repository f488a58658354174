package input

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"shardstream/internal/jsonmatch"
)

const separators = ",;\t|"

func lines(keys Keys) *Reader { return &Reader{Format: Lines, Keys: keys} }
func table(t Table, column string) *Reader {
	return &Reader{Format: CSV, Table: t, Keys: Keys{Column: column, Optional: true}}
}

func byPath(s string) *Reader {
	path, _ := jsonmatch.ParsePath(s)
	return &Reader{Format: JSON, Keys: Keys{JSON: &path}}
}

// read returns a line for each record, warning and error. The default limit is 100 bytes.
func read(r *Reader, in io.Reader) (events []string) {
	if r.Files == nil {
		r.Files = []string{"-"}
	}
	if r.Limit == 0 {
		r.Limit = 100
	}
	r.Stdin, r.Warn = in, func(s string) { events = append(events, "warning: "+s) }
	err := r.Read(func(record Record) bool {
		if record.Err != nil {
			events = append(events, fmt.Sprintf("%s: %v", record.LineRange, record.Err))
		} else {
			events = append(events, record.Key+"="+string(record.Data))
		}
		return true
	})
	if err != nil {
		events = append(events, "error: "+err.Error())
	}
	return events
}

// check reads content at once and byte by byte. In want, "…" stands for any text.
func check(t *testing.T, r *Reader, content string, want ...string) {
	t.Helper()
	for _, in := range []io.Reader{strings.NewReader(content), iotest.OneByteReader(strings.NewReader(content))} {
		got := read(&Reader{Format: r.Format, Table: r.Table, Keys: r.Keys}, in)
		if !slices.EqualFunc(got, want, func(got, want string) bool {
			before, after, found := strings.Cut(want, "…")
			return got == want || found && strings.HasPrefix(got, before) && strings.Contains(got[len(before):], strings.TrimSuffix(after, "…"))
		}) {
			t.Fatalf("%.200q:\n got %q\nwant %q", content, got, want)
		}
	}
}

func encode(e encoding.Encoding, s string) string {
	s, _ = e.NewEncoder().String(s)
	return s
}

// saved returns the ways in which programs save the same text.
func saved(clean string) (forms []string) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		for _, s := range []string{clean, strings.TrimSuffix(clean, "\n"), " \n" + clean + "\n\t\n"} {
			s = strings.ReplaceAll(s, "\n", end)
			forms = append(forms, s, "\ufeff"+s)
			for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
				forms = append(forms, encode(unicode.UTF16(order, unicode.UseBOM), s))
			}
		}
	}
	return forms
}

func TestJSONAsPeopleSaveIt(t *testing.T) {
	a, b := `{"user":{"id":9007199254740993},"note":"}, \"[\\"}`, `{"user":{"id":"Zo\u00eb"},"tags":[{"注":"👩"}]}`
	array := "[" + a + ", " + b + "]\n"
	indented, _ := json.MarshalIndent(json.RawMessage(array), "", "\t")
	objects := regexp.MustCompile(`(?m)^\[\n|^\]|^\t`).ReplaceAllString(strings.Replace(string(indented), "\n\t},", "\n\t}", 1), "")
	for _, clean := range []string{a + "\n\n" + b + "\n", array, string(indented), objects, "[" + a + "]\n[]\n\ufeff[" + b + "]\n"} {
		for _, content := range saved(clean) {
			check(t, byPath("user.id"), content, "9007199254740993="+a, "Zoë="+b)
		}
	}
	check(t, byPath("k"), `{"k": "a", "n": 1.0} `, `a={"k": "a", "n": 1.0}`)
	check(t, byPath("k"), "{\"k\": 1, \"l\": [\n{},\n{}\n]}", `1={"k":1,"l":[{},{}]}`)
	check(t, byPath("k"), `{"k":1}{"k": 2} {"k":3}`, `1={"k":1}`, `2={"k": 2}`, `3={"k":3}`)
	values := &Reader{Format: JSON, Keys: Keys{Optional: true}}
	for _, array := range []string{`[[1, 2], "a", 3, null]`, "[\n [\n 1,\n 2\n ],\n \"a\",\n 3,\n null\n]", "[[1,2]]\n\"a\"\n3\n[null]"} {
		check(t, values, array, "=[1,2]", `="a"`, "=3", "=null")
	}
}

func TestJSONLargerThanTheBuffer(t *testing.T) {
	long := `"` + strings.Repeat("x", bufferSize) + `"`
	object := `{"k":` + long + "}"
	r := &Reader{Format: JSON, Keys: Keys{Optional: true}, Limit: 1 << 20}
	got := read(r, strings.NewReader(object+object+"\n["+object+","+object+"]\n"+long+"\n1"))
	if want := append(slices.Repeat([]string{"=" + object}, 4), "="+long, "=1"); !slices.Equal(got, want) {
		t.Errorf("got %.50q", got)
	}
}

func TestBadJSONLinesAreNamedAndSkipped(t *testing.T) {
	for bad, want := range map[string]string{
		`{"k":1`: "not JSON", `{"k":"a`: "not JSON", `{"k":1,`: "not JSON", `[INFO "x`: "not JSON", `{'k':1}`: "not JSON",
		`2026-01-31 ready`: "not JSON", `[2026-01-31] ready`: "not JSON", `{"j":1}`: "k is missing", `{"k":null}`: "k is null",
		`{"k":""}`: `k is ""`, `{"k":{}}`: "an object", `{"k":"` + strings.Repeat("x", 93) + `"}`: "record limit of 100 B",
	} {
		check(t, byPath("k"), "{\"k\":\"é\"}\r\n\r\n"+bad+"\r\n{\"k\":2}", `é={"k":"é"}`, "stdin, line 3: …"+want, `2={"k":2}`)
	}
	check(t, byPath("k"), `[{"k":"`+strings.Repeat("],", 99)+`"},{"k":2}]`, "stdin, line 1: …record limit", `2={"k":2}`)
}

func TestBadJSONIsNeverPutInPieces(t *testing.T) {
	values := &Reader{Format: JSON, Keys: Keys{Optional: true}}
	check(t, values, "[\n {\"k\": 1},\n {\n \"k\": NaN\n },\n {\"k\": 2}\n]", `={"k":1}`, "error: stdin, line 4: not JSON…")
	check(t, values, "{ // note\n\"l\": [\n\"x\"\n]}", "error: stdin, line 1: not JSON…")
	check(t, values, "[1,23", "=1", "error: …truncated")
	check(t, values, "[{},\n", "={}", "error: …truncated")
	check(t, values, "[{}", "={}", "error: stdin, line 1: …truncated")
	check(t, values, "[{} {}]", "={}", "error: stdin, line 1: not JSON: invalid character '{' after array element")
	check(t, values, "[{},]", "={}", "error: stdin, line 1: not JSON: invalid character ',' looking for beginning of value")
}

func TestCompactingKeepsTheSpellingOfJSON(t *testing.T) {
	values := &Reader{Format: JSON, Keys: Keys{Optional: true}}
	check(t, values, `[{"k": 1.50E3, "k": "<\ud800\u00e9\/ "}]`, `={"k":1.50E3,"k":"<\ud800\u00e9\/ "}`)
}

func TestCSVAsPeopleSaveIt(t *testing.T) {
	const clean = "name¦ note ¦n\n\"Smith, Ann\"¦\"a;b|c\td\n\"\"e\"\"\"¦007\n\n¦¦\nZoë¦5\" <disk>\\¦\n"
	want := []string{
		`Smith, Ann={"name":"Smith, Ann","note":"a;b|c\td\n\"e\"","n":"007"}`, `Zoë={"name":"Zoë","note":"5\" <disk>\\","n":""}`,
	}
	for _, separator := range separators {
		for _, content := range saved(strings.ReplaceAll(clean, "¦", string(separator))) {
			check(t, table(Table{}, "Name"), content, want...)
		}
	}
	colons := strings.ReplaceAll(clean, "¦", ":")
	check(t, table(Table{}, "name"), "\ufeffsep=:\r\n"+colons, want...)
	check(t, table(Table{Separator: ":", SkipLines: 2}, "name"), "Report \"\r\nof May\r\n"+colons, want...)
	check(t, table(Table{}, ""), "k;net, gross, tax\na;1,5\n", `={"k":"a","net, gross, tax":"1,5"}`)
	check(t, table(Table{}, ""), "k,tags\n1,a;b\n", `={"k":"1","tags":"a;b"}`)
	check(t, table(Table{}, "k"), "v, k, w\n1, a, \" b, c\"\n", `a={"v":"1","k":"a","w":" b, c"}`)
	check(t, table(Table{}, "k"), "v,k\n 1, a \n", `a={"v":" 1","k":" a "}`)
	check(t, table(Table{Columns: []string{"k", "v"}}, "k"), "a;1,5,6\n", `a={"k":"a","v":"1,5,6"}`)
	check(t, &Reader{Format: CSV, Keys: Keys{Field: 2}}, "a,b\n1,\"x,y\"", `x,y={"a":"1","b":"x,y"}`)
	check(t, table(Table{DecimalComma: []string{"N"}, DecimalPoint: []string{"m"}, Numbers: []string{"n"}}, ""), "n;m\n1.250,5;1,250.5\n;n/a\n1,2,3;\n",
		`={"n":1250.5,"m":"1250.5"}`, `={"n":null,"m":"n/a"}`, "stdin, line 4: …no number for --decimal-comma")
}

func TestNoRowIsDroppedForItsContent(t *testing.T) {
	plain := table(Table{}, "")
	check(t, plain, "k,n\na,5\n\nTotal,5\n", `={"k":"a","n":"5"}`, `={"k":"Total","n":"5"}`)
	check(t, plain, "text\nhi\n\nNote: call\n", `={"text":"hi"}`, `={"text":"Note: call"}`)
	check(t, plain, "a,b\n\ufeff\"a\",b\n", "warning: stdin, line 2: …repeats the header", `={"a":"a","b":"b"}`)
}

func TestUnambiguousTitlesAreSkipped(t *testing.T) {
	const rows = "k;v;w;x\na;1,5;c;d\n"
	for title, key := range map[string]string{
		"Report\n": "", "Report, May\n": "", "Report;May\n": "", "Report;;;\n;;;\n": "", "\"Two\nlines\"\n\n": "",
		"Report;;;\n": "k", "K\n": "k", "a;b;c;d\n": "k", "Group by;k\n": "k",
	} {
		r := table(Table{}, key)
		if got := read(r, strings.NewReader(title+rows+"b;2;c;d\n")); len(got) != 3 || r.LeftOut.Load() != 1 ||
			!strings.Contains(got[0], "above the header") || !strings.HasSuffix(got[1], `={"k":"a","v":"1,5","w":"c","x":"d"}`) {
			t.Errorf("%q: got %q", title, got)
		}
	}
}

func TestAmbiguousTablesAreRefused(t *testing.T) {
	for content, want := range map[string]string{
		"name,,\nann,red,big\nbob,1,2\n": "line 1: this can be a title or the header: give --skip-lines 1",
		"a,b\nrow,x,y\nnext,z,w\n":       "line 1: this can be a title or the header",
		"price\n1,5\n2,5\n":              "line 1: this can be a title or the header",
		"Sales,May\n\nk,n\na,1\n":        "line 1: this can be a title or the header: give --skip-lines 2",
		"name\nSmith, Ann\n":             "line 1: this can be a title or the header",
		"k,a;b\n1,2;3\n":                 "line 1: the separator can be ',' or ';'",
		"\"k,v\n1,2\n":                   "header: a quote is not closed",
		`{"k":1}`:                        "is JSON",
		"<html>\n<table>":                "HTML",
	} {
		check(t, table(Table{}, ""), content, "error: …"+want)
	}
	check(t, table(Table{}, "k"), "a,b\n1,2\n", `error: …no column "k" among ["a" "b"]`)
	check(t, table(Table{}, "k"), "k,k\n", "error: …more than one column")
	check(t, table(Table{}, "k"), "type,n\na,1\nk,2\nb,3\n", "error: …--skip-lines")
	check(t, table(Table{HasNoTitle: true}, ""), "name,,\nann,red,\n", `={"name":"ann","column_2":"red"}`)
}

func TestNarrowTablesAreNotMisread(t *testing.T) {
	for content, header := range map[string]int{
		"Customers\n\nemail\na@x\nb@x\n":                 3,
		"Customers\nid\n1\n2\n":                          2,
		"Sales report, May 2026\nk,n\na,5\n":             2,
		"Report,Sales\nDate,2026-05-01\n,\nk,n\na,5\n":   4,
		"name\nSmith, Ann\nJones, Bob\nLee, Cy\n":        2,
		"tags\nred\nblue;big\ngreen;small\nblack;tiny\n": 3,
	} {
		got := read(table(Table{}, ""), strings.NewReader(content))
		if len(got) != 1 || !strings.Contains(got[0], fmt.Sprintf("give --skip-lines %d if the header is in line %d", header-1, header)) {
			t.Errorf("%q: got %q", content, got)
		}
	}
	check(t, table(Table{}, ""), "k,n\na,\nb,1\n", `={"k":"a","n":""}`, `={"k":"b","n":"1"}`)
	check(t, table(Table{HasNoTitle: true}, ""), "name\nSmith, Ann\n", "stdin, line 2: …--separator tab")
	check(t, table(Table{Separator: "\t"}, ""), "name\nSmith, Ann\n", `={"name":"Smith, Ann"}`)
}

// Python's csv module ends rows like this on Windows, unless the file is opened with newline="".
func TestCSVWithDoubledCarriageReturns(t *testing.T) {
	check(t, table(Table{}, ""), "k,v\r\r\na,1\r\r\nb,\"2,3\"\r\r\n", `={"k":"a","v":"1"}`, `={"k":"b","v":"2,3"}`)
}

func TestCSVHeaders(t *testing.T) {
	plain := table(Table{}, "")
	check(t, plain, ",a,a,a_2,\n0,1,2,3,\n0,1,2,3,4,,\n0,1,2,3\n0,1,2,3\n",
		`={"column_1":"0","a":"1","a_3":"2","a_2":"3"}`, `={"column_1":"0","a":"1","a_3":"2","a_2":"3","column_5":"4"}`,
		`={"column_1":"0","a":"1","a_3":"2","a_2":"3"}`, `={"column_1":"0","a":"1","a_3":"2","a_2":"3"}`)
	check(t, plain, "alice,1\nbob,2\n", "error: stdin, line 1: …--columns")
	check(t, table(Table{HasNoTitle: true}, ""), "k,2020\na,1\n", `={"k":"a","2020":"1"}`)
	check(t, table(Table{}, "k"), "k,2020\na,1\n", `a={"k":"a","2020":"1"}`)
	check(t, plain, "")
}

func TestFirstRowThatResemblesTheOthersIsAmbiguous(t *testing.T) {
	for _, column := range [][3]string{
		{"9f1c2a7e-0a1b-4b7a-9c1d-0a1b2c3d4e5f", "c0ffee11-aaaa-4bbb-8ccc-123456789abc", ""},
		{"ann@example.org", "bob.b@mail.example.com", ""},
		{"2026-03-04T05:06:07Z", "2026-03-05T15:06:07.5+01:00", ""},
		{"4 Mar 2026", "15 Apr 2026", ""},
		{"https://example.org", "/cart", ""},
		{"ORD-998", "ORD-1001", ""},
		{"$5", "$19.90", ""},
		{"true", "FALSE", ""},
		{"login", "login", "login"},
	} {
		rows := fmt.Sprintf("ann,%s\nbob,%s\ncy,%s\n", column[0], column[1], column[2])
		got := read(table(Table{}, ""), strings.NewReader(rows))
		if len(got) != 1 || !strings.Contains(got[0], "line 1: this can be data or the header") {
			t.Errorf("%q: got %q", rows, got)
		}
		for _, header := range []string{"name,value\n", "address1,Sales 2025\n", "e-mail,utm_2025_q1\n"} {
			if got := read(table(Table{}, ""), strings.NewReader(header+rows)); len(got) != 3 || got[0][0] != '=' {
				t.Errorf("%q: got %q", header+rows, got)
			}
		}
	}
	check(t, table(Table{}, ""), "ann@example.org\n", "error: …this can be data or the header")
	check(t, table(Table{}, ""), "name,type\nname,string\n", `={"name":"name","type":"string"}`)
	check(t, table(Table{HasNoTitle: true}, ""), "Q1\nQ2\n", `={"Q1":"Q2"}`)
}

func TestBadRowsAreNamedAndSkipped(t *testing.T) {
	const start, first = "k,v\r\na,\"1\r\n2\"\r\n", `a={"k":"a","v":"1\n2"}`
	for bad, want := range map[string]string{
		"a": "1 cell for 2 columns", "a,b,c": "3 cells", " ,b": `column "k" is empty`, `"a"b,c`: "text follows", `a"a,"b`: "not closed",
		"a," + strings.Repeat("x", 90): "record limit",
	} {
		check(t, table(Table{}, "k"), start+bad+"\r\nc,\"d\"\r\nz", first, "stdin, line 4: …"+want, `c={"k":"c","v":"d"}`, "stdin, line 6: 1 cell…")
	}
	check(t, table(Table{}, "k"), start+"a,\"b\r\nc,d\r\ne,f\r\n", first, "error: stdin, lines 4 to 6: a quote is not closed…")
}

func TestCSVAgreesWithTheStandardWriter(t *testing.T) {
	cell := rapid.StringOf(rapid.SampledFrom([]rune("a\" ,;\t|\n\\é\x01")))
	rapid.Check(t, func(t *rapid.T) {
		var file strings.Builder
		w := csv.NewWriter(&file)
		w.Comma, w.UseCRLF = rapid.SampledFrom([]rune(separators)).Draw(t, "separator"), rapid.Bool().Draw(t, "crlf")
		want := map[string]string{"a": cell.Draw(t, "a"), "b": "x", "c": cell.Draw(t, "c")}
		_ = w.WriteAll([][]string{{"a", "b", "c"}, {want["a"], want["b"], want["c"]}})
		r := table(Table{}, "")
		r.Limit = 1 << 20
		var got map[string]string
		if events := read(r, strings.NewReader(file.String())); len(events) != 1 || json.Unmarshal([]byte(events[0][1:]), &got) != nil || !maps.Equal(got, want) {
			t.Fatalf("%q gave %q", file.String(), events)
		}
	})
}

func TestPlainLines(t *testing.T) {
	fixed, full := lines(Keys{Fixed: "k"}), strings.Repeat("x", 100)
	check(t, fixed, "\ufeffa\r\n\n\ufeff \x00\xff\rb\r\r\nlast", "k=a", "k=", "k=\ufeff \x00\xff\rb\r", "k=last")
	check(t, fixed, full+"\r\n"+full+"y\n"+strings.Repeat(full, 6000)+"\nz", "k="+full, "stdin, line 2: …limit", "stdin, line 3: …limit", "k=z")
	check(t, fixed, encode(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "é\r\nb\r\n"), "k=é", "k=b")
	check(t, fixed, "\x1f\x8b\x08\x00\n[1]", "k=\x1f\x8b\x08\x00", "k=[1]")
	check(t, lines(Keys{}), "a\n", "0cc175b9c0f1b6a8=a")
}

func TestLinesInAnotherFormatAreRefused(t *testing.T) {
	unstated := &Reader{Keys: Keys{Optional: true}}
	for _, line := range []string{"[INFO] ready", "[1] done", "[1] [INFO] x", `{"a": [1]}`, `{"a":1} ok`, `{"a":"cut`, "{ x", "1 2", "a\rb"} {
		check(t, unstated, line+"\n", "="+line)
	}
	for line, want := range map[string]string{"[1, 2]": "a JSON array", `{"a":1}{"a":2}`: "several JSON values", `{}, {}`: "several JSON values"} {
		check(t, unstated, line+"\nb\n", "error: stdin, line 1: …"+want)
		check(t, unstated, "{}\n"+line+"\nb\n", "={}", "stdin, line 2: …"+want, "=b")
	}
	for _, line := range []string{"{", "[", `[[0, "a"],`, `{"a":1}{"a":`} {
		check(t, unstated, "\n"+line+"\nb\n", "=", "error: stdin, line 2: …does not end on its line")
	}
	check(t, unstated, "a\rb\r", "error: …CR alone")
}

func TestLogsMayQuoteJSON(t *testing.T) {
	log := []string{"[DEBUG] body:", "{", `  "a": 1`, "}", "[1, 2]", "{}{}", "done"}
	var want []string
	for _, line := range log {
		want = append(want, "="+line)
	}
	check(t, &Reader{Keys: Keys{Optional: true}}, strings.Join(log, "\n"), want...)
}

func TestOtherEncodingsAreRefused(t *testing.T) {
	const content = "true\n\"Zoë\"\n"
	for _, format := range []string{"", JSON, CSV} {
		for encoded, want := range map[string]string{
			encode(charmap.Windows1252, content):                                    "line 2: not valid UTF-8",
			encode(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), content): "line 1: not text",
			"\x89PNG\r\n\x1a\n\x00":                                                 "line 1: not valid UTF-8",
		} {
			if got := read(&Reader{Format: format}, strings.NewReader(encoded)); len(got) != 1 || !strings.Contains(got[0], want) {
				t.Errorf("%s, %q: got %q", format, encoded, got)
			}
			if got := read(&Reader{Format: format}, iotest.OneByteReader(strings.NewReader(encoded))); !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("%s, %q in pieces: got %q", format, encoded, got)
			}
		}
	}
}

func TestLinesWithoutTheirKeyAreRefused(t *testing.T) {
	check(t, lines(Keys{Field: 2, Separator: "\t"}), "1\ta b\n \n2 c\n", "a b=1\ta b", "stdin, line 3: …no separator")
	check(t, lines(Keys{Regexp: regexp.MustCompile(`k=(\w+)`)}), "k=b\nK=b\n", "b=k=b", "stdin, line 2: no key…")
	check(t, lines(Keys{Field: 2, Separator: ","}), "\"a\",k\n\"b, c\",k\nd,\"k\"\ne,\n",
		`k="a",k`, "stdin, line 2: …quotes", "stdin, line 3: …quotes", "stdin, line 4: …missing or empty")
	check(t, lines(Keys{Field: 2}), "a  k\n\"b c\" k\nd,k\n", "k=a  k", "stdin, line 2: …quotes", "stdin, line 3: …missing or empty")
}

func TestWrongOptionsStopEarly(t *testing.T) {
	bad := strings.Repeat("{}\n", 2*maxRefused)
	if got := read(byPath("k"), strings.NewReader(bad)); len(got) != maxRefused+1 || !strings.Contains(got[maxRefused], "all bad") {
		t.Errorf("got %q", got)
	}
	if got := read(byPath("k"), strings.NewReader(`{"k":1}`+"\n"+bad)); len(got) != 2*maxRefused+1 {
		t.Errorf("after a good record: got %q", got)
	}
}

func TestCheck(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"good": "k,v\n1,2\n", "other": "a,b\n", "gz": "\x1f\x8b\x08\x00", "xlsx": "PK\x03\x04\x14\x00"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"good": "<nil>", "other": "no column", "gz": "decompress", "xlsx": "spreadsheet", "missing": "no such file", ".": "directory"} {
		r := table(Table{}, "k")
		r.Files, r.Limit = []string{"-", filepath.Join(dir, "good"), filepath.Join(dir, name)}, 100
		if err := r.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
}

// readerFunc is a reader that calls a function.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestRecordsDoNotWaitForMoreInput(t *testing.T) {
	utf16 := encode(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "a\r\n")
	for content, format := range map[string]string{
		"\n": Lines, "a\n": Lines, utf16: Lines, "{}\n": JSON, "{\n}\n": JSON, "[{},\n": JSON, "a\n1\n": CSV, "title\na;b\n1;\"2\n\"\n": CSV,
	} {
		r := Reader{Files: []string{"-"}, Format: format, Limit: 100, Warn: func(string) {}}
		r.Stdin = io.MultiReader(strings.NewReader(content), readerFunc(func([]byte) (int, error) {
			t.Errorf("%q: waits for more", content)
			return 0, io.EOF
		}))
		_ = r.Read(func(Record) bool { return false })
	}
}

func TestReadErrorDropsTheIncompleteRecord(t *testing.T) {
	for _, format := range []string{Lines, JSON, CSV} {
		r := &Reader{Format: format, Table: Table{Columns: []string{"n"}}}
		got := read(r, io.MultiReader(strings.NewReader("1\n2"), iotest.ErrReader(errors.New("broken"))))
		if len(got) != 2 || got[1] != "error: can't read stdin, line 2: broken" {
			t.Errorf("%s: got %q", format, got)
		}
	}
}

func TestHugeLineIsNeverHeld(t *testing.T) {
	block := []byte(strings.Repeat("x", bufferSize))
	for format, size := range map[string]int64{Lines: 2 << 30, CSV: 240 << 20} {
		huge := io.LimitReader(readerFunc(func(p []byte) (int, error) { return copy(p, block), nil }), size)
		r := &Reader{Format: format, Limit: 1 << 20, Table: Table{Columns: []string{"n"}}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := read(r, io.MultiReader(strings.NewReader("1\n\""), huge, strings.NewReader("\n3\n")))
		runtime.ReadMemStats(&after)
		if len(got) != 3 || !strings.HasPrefix(got[1], "stdin, line 2: longer than the stream's record limit of 1.0 MiB") || !strings.Contains(got[2], "3") {
			t.Errorf("%s: got %.100q", format, got)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 32<<20 {
			t.Errorf("%s: allocated %d bytes", format, allocated)
		}
	}
}

func TestCorruptUTF16IsNotPut(t *testing.T) {
	wide := func(s string) string { return encode(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), s) }
	got := read(byPath("a"), strings.NewReader(wide("\ufeff"+`{"a":"`)+"\x00\xd8"+wide(`"}`+"\n")))
	if len(got) != 1 || !strings.Contains(got[0], "line 1: not valid UTF-8 or UTF-16") {
		t.Errorf("got %q", got)
	}
}

// BenchmarkJSON covers JSON lines, which need no decoder, and the two forms that do.
func BenchmarkJSON(b *testing.B) {
	const count = 1000
	const record = `{"user": {"id": 4711, "name": "Zoë"}, "page": "/cart?item=17", "tags": ["a", "b"], "ms": 12.5}`
	for _, form := range []struct{ name, content string }{
		{"lines", strings.Repeat(record+"\n", count)},
		{"array", "[" + strings.Repeat(record+",\n", count-1) + record + "]"},
		{"indented", strings.Repeat(strings.ReplaceAll(record, ", ", ",\n  ")+"\n", count)},
	} {
		b.Run(form.name, func(b *testing.B) {
			b.SetBytes(int64(len(form.content)))
			for b.Loop() {
				r := &Reader{Files: []string{"-"}, Stdin: strings.NewReader(form.content), Format: JSON, Keys: Keys{Optional: true}, Limit: 1000}
				records := 0
				err := r.Read(func(record Record) bool {
					records++
					return record.Err == nil
				})
				if err != nil || records != count {
					b.Fatalf("read %d records: %v", records, err)
				}
			}
		})
	}
}
