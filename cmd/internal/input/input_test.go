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

func lines(keys Keys) *Reader { return &Reader{Format: Lines, Keys: keys} }
func table(t Table, column string) *Reader {
	return &Reader{Format: CSV, Table: t, Keys: Keys{Column: column, Optional: true}}
}

func byPath(s string) *Reader {
	path, _ := jsonmatch.ParsePath(s)
	return &Reader{Format: JSON, Keys: Keys{JSON: &JSONKey{path, s}}}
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
				forms = append(forms, encode(unicode.UTF16(order, unicode.UseBOM), s), encode(unicode.UTF16(order, unicode.IgnoreBOM), s))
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
	check(t, byPath("[0]"), "[1,2]\n[3]\n", "1=[1,2]", "3=[3]")
}

func TestBadJSONIsNamedAndSkipped(t *testing.T) {
	for bad, want := range map[string]string{
		`{"k":1`: "not JSON", `{"k":`: "not JSON", `{"k":"a`: "not JSON", `{"k":1,`: "not JSON", `{"k":1}}`: "not JSON", `{"k":1}{"k":2}`: "not JSON",
		`[INFO "x`: "not JSON", `{'k':1}`: "not JSON", `{"j":1}`: "k is missing", `{"k":null}`: "k is null", `{"k":""}`: `k is ""`,
		`{"k":{}}`: "an object", `{"k":"` + strings.Repeat("x", 93) + `"}`: "record limit of 100 B", "{\"k\":\"\xe9\"}": "not valid UTF-8",
	} {
		check(t, byPath("k"), "{\"k\":\"é\"}\r\n\r\n"+bad+"\r\n{\"k\":2}", `é={"k":"é"}`, "stdin, line 3: …"+want, `2={"k":2}`)
	}
	check(t, byPath("k"), "[\n {\n \"k\": NaN\n },\n {\"k\": 2},\n", "stdin, lines 2 to 4: not JSON…", `2={"k":2}`, "stdin, line 6: …no closing ]")
	check(t, byPath("k"), `[{"k":"`+strings.Repeat("],", 99)+`"},{"k":2}]`, "stdin, line 1: …record limit", `2={"k":2}`)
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
	check(t, table(Table{Separator: ':', SkipLines: 2}, "name"), "Report \"\r\nof May\r\n"+colons, want...)
	check(t, table(Table{}, "k"), "k;net, gross, tax\na;1,5\n",
		"warning: …--decimal-comma", `a={"k":"a","net, gross, tax":"1,5"}`)
	check(t, table(Table{}, "k"), "v, k, w\n1, a, \" b, c\" \n", `a={"v":"1","k":"a","w":" b, c"}`)
	check(t, table(Table{}, "k"), "v,k\n 1, a \n", `a={"v":" 1","k":" a "}`)
	check(t, table(Table{Columns: []string{"k", "v"}}, "k"), "a;1,5,6\n", `a={"k":"a","v":"1,5,6"}`)
	check(t, &Reader{Format: CSV, Keys: Keys{Field: 2}}, "a,b\n1,\"x,y\"", `x,y={"a":"1","b":"x,y"}`)
	check(t, table(Table{}, "k"), encode(charmap.Windows1252, "k;€\nZoë;1\n"), "warning: stdin, line 1: …Windows-1252", `Zoë={"k":"Zoë","€":"1"}`)
}

func TestCSVHeaders(t *testing.T) {
	plain := table(Table{}, "")
	check(t, plain, ",a,a,a_2,\n0,1,2,3,\n0,1,2,3,4,,\n0,1,2,3\n", `warning: …column 3 is called "a_3"`,
		`={"column_1":"0","a":"1","a_3":"2","a_2":"3"}`, `={"column_1":"0","a":"1","a_3":"2","a_2":"3","column_5":"4"}`,
		`={"column_1":"0","a":"1","a_3":"2","a_2":"3"}`)
	check(t, plain, "a,b\n\ufeff\"a\",b\n", "warning: stdin, line 2: …repeats the header")
	check(t, plain, "alice,1\n", "warning: …looks like data", "warning: …no rows")
	check(t, plain, "")
	for content, want := range map[string]string{
		"a,b\n1,2\n": `no column "k" among ["a" "b"]`, "k,k\n": "more than one column", "k,a;b\n1,2;3\n": "can be ',' or ';'",
		"Report\nk;v\n": "--skip-lines", "Report,,\nk,v,w\n": "--skip-lines", `{"k":1}`: "is JSON", "\"k,v\n1,2\n": "header: a quote is not closed",
		"k\x00\x01,\x81": "not text",
	} {
		if got := read(table(Table{}, "k"), strings.NewReader(content)); !strings.Contains(got[len(got)-1], want) {
			t.Errorf("%q: got %q, want %s", content, got, want)
		}
	}
}

func TestBadRowsAreNamedAndSkipped(t *testing.T) {
	const rows = 30 // more than the limit
	for bad, want := range map[string]string{
		"a": "1 cell for 2 columns", "a,b,c": "3 cells", " ,b": `column "k" is empty`, `"a"b,c`: "text follows", `a,"b`: "not closed",
		"a," + strings.Repeat("x", 99): "record limit", "a," + strings.Repeat("x", 90): "record limit", `a,"` + strings.Repeat("x", 200): "record limit",
	} {
		for _, after := range []string{"c,\"d\"\r\n", "c,d\r\n", strings.Repeat("c,d\r\n", rows)} {
			n := strings.Count(after, "\n")
			check(t, table(Table{}, "k"), "k,v\r\na,\"1\r\n2\"\r\n"+bad+"\r\n"+after+"z", slices.Concat(
				[]string{`a={"k":"a","v":"1\n2"}`, "stdin, line 4: …" + want},
				slices.Repeat([]string{`c={"k":"c","v":"d"}`}, n), []string{fmt.Sprintf("stdin, line %d: 1 cell…", 5+n)})...)
		}
	}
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
	check(t, fixed, encode(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "é\r\nb\r\n"), "warning: …UTF-16", "k=é", "k=b")
	check(t, fixed, "a\rb\r", "warning: …CR alone", "k=a\rb")
	check(t, fixed, "\x1f\x8b\x08\x00\nb", "warning: …gzip", "k=\x1f\x8b\x08\x00", "k=b")
	check(t, lines(Keys{}), "a\n", "0cc175b9c0f1b6a8=a")
}

func TestDoubtfulKeysWarnOnceAndCount(t *testing.T) {
	check(t, lines(Keys{Field: 2, Separator: `\t`}), "1\ta b\n2\\tc\n", "a b=1\ta b", `c=2\tc`)
	check(t, lines(Keys{Regexp: regexp.MustCompile(`k=(\w+)`)}), "k=b\na\na\n", "b=k=b", "warning: stdin, line 2: no key…", "0cc175b9c0f1b6a8=a", "0cc175b9c0f1b6a8=a")
	r := lines(Keys{Field: 1, Separator: ","})
	const content = "a;1\n\"b, c\",2\n\"d\",3\n,4\n\n"
	check(t, r, content, "warning: stdin, line 1: …no separator", "a;1=a;1", "warning: stdin, line 2: …quoted", `"b="b, c",2`, `"d"="d",3`,
		"warning: stdin, line 4: no key…", "…=,4", "…=")
	read(r, strings.NewReader(content))
	if got := fmt.Sprint(r.Counts.WithoutSeparator.Load(), r.Counts.Quoted.Load(), r.Counts.WithoutKey.Load(), r.Counts.Empty.Load()); got != "1 2 2 1" {
		t.Errorf("counts %s", got)
	}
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
	for name, content := range map[string]string{"good": "k,v\n1,2\n", "other": "a,b\n", "gz": "\x1f\x8b\x08\x00", "xlsx": "PK\x03\x04\x14"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"good": "<nil>", "other": "no column", "gz": "gzip", "xlsx": "xlsx", "missing": "no such file", ".": "directory"} {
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
		"\n": Lines, "a\n": Lines, utf16: Lines, "{}\n": JSON, "{}\r": JSON, "{\n}\n": JSON, "[{},\n": JSON, "a\n1\n": CSV, "a;b\r1;\"2\n\"\r": CSV,
	} {
		r := Reader{Files: []string{"-"}, Format: format, Table: Table{HasNoTitle: true}, Limit: 100, Warn: func(string) {}}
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
	for format, size := range map[string]int64{Lines: 2 << 30, JSON: 24 << 20, CSV: 24 << 20} {
		huge := io.LimitReader(readerFunc(func(p []byte) (int, error) { return copy(p, block), nil }), size)
		r := &Reader{Format: format, Limit: 1 << 20, Table: Table{Columns: []string{"n"}}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := read(r, io.MultiReader(strings.NewReader("1\n\""), huge, strings.NewReader("\n3\n")))
		runtime.ReadMemStats(&after)
		if len(got) != 3 || got[1] != "stdin, line 2: longer than the stream's record limit of 1.0 MiB" || !strings.Contains(got[2], "3") {
			t.Errorf("%s: got %.100q", format, got)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 16<<20 {
			t.Errorf("%s: allocated %d bytes", format, allocated)
		}
	}
}

func TestBinaryLinesThatStartLikeUTF16StayExact(t *testing.T) {
	fixed := lines(Keys{Fixed: "k"})
	for _, first := range []string{"\xff\xfe\x01\x02\x03", "\xfe\xff\xdc\x00\x00", "A\x00B\x00C\x00D\x00"} {
		check(t, fixed, first+"\nsecond\n", "warning: …bytes are put as lines", "k="+first, "k=second")
	}
	check(t, fixed, encode(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), "上海\nb"), "warning: …put as UTF-8", "k=上海", "k=b")
}

func TestCorruptUTF16IsNotPut(t *testing.T) {
	wide := func(s string) string { return encode(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), s) }
	check(t, lines(Keys{Fixed: "k"}), wide("\ufeffa\n")+"appended\n", "warning: …UTF-16", "k=a", "stdin, line 2: …not valid UTF-16")
	check(t, byPath("a"), wide("\ufeff"+`{"a":"`)+"\x00\xd8"+wide(`"}`+"\n"+`{"a":1}`), "stdin, line 1: …not valid UTF-16", `1={"a":1}`)
}
