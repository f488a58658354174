package input

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/text/encoding/charmap"
)

func TestLinesAroundATableAreNamedAndLeftOut(t *testing.T) {
	plain, a, b := table(Table{}, ""), `={"k":"a","n":"5"}`, `={"k":"b","n":"6"}`
	for _, separator := range separators {
		for _, end := range []string{"\n", "\r\n", "\r"} {
			content := "Sales report\nMarch 2026\nk,n\n---,---\na,5\nb,6\nTotal,11\n\nSource: ERP\n"
			check(t, plain, strings.NewReplacer(",", string(separator), "\n", end).Replace(content),
				`warning: stdin, line 1: left out "Sales report"…`, "warning: stdin, line 2: left out…",
				"warning: stdin, line 4: left out…", a, b,
				"warning: stdin, line 7: left out…a total; --all-rows", "warning: stdin, line 9: left out…a note")
		}
	}
	check(t, plain, "k,n\na,5\nb,6\nSubtotal,11\na,5\nSubtotal,5\nTotal,16\n", a, b, "…a subtotal", a, "…a subtotal", "…a total")
	check(t, plain, "```csv\nk,n\na,5\n```\n", "…left out", a, "…left out")
	check(t, plain, "k,n\n-,[kg]\n", "warning: …units", "=…")
	check(t, plain, "Sales report\n\nk;n\n", "…left out", "…no rows")
}

func TestRowsThatResembleTitlesOrFootersAreKept(t *testing.T) {
	for _, content := range []string{
		"k,n\nShell,5\nBP,6\nTotal,7\n", "k,n\na,5\nb,6\nTotal,11\nc,1\n", "k,n\na,5\nTotal,5\n", "k,n\na,5\n\nAnn Smith,\n",
		"k,n\na,5\nNote: x,\nb,6\n", "k,n\na,5\n\nb,n/a\nc,6\n", ",v\nx,a\ny,b\n", "a,b,\nx,y,z\np,q,r\n", "# a,b\nx,y\np,q\n",
		"t,v\ns,m\n1,2\n3,4\n", "k;v\na;x,y\nb;p,q\nc;r,s\n", "tags\na\nb;c\nd;e\nf\n", "First name\nAnn\n\nBob\nEve\n",
		"k,v\n\na,b\n\nc,d\n",
		"Name, Sales 2025\nAnn, x\nBob, y\n", "Sales 2025,k\n1,a\n2,b\n", "Sales 2025\n1\n2\n",
		"land,2020,2021\nx,1,2\n", "a,b,c\n-,-,-\n", "Created at,by\nnow,Ann\nthen,Bob\n", "a, b\nx,y\np,q\n", "n\nn/a\n1\n2\n",
	} {
		r := table(Table{}, "")
		got := read(r, strings.NewReader(content))
		if rows := strings.Count(content, "\n") - strings.Count(content, "\n\n") - 1; r.accepted != int64(rows) {
			t.Errorf("%q: got %q", content, got)
		}
	}
	check(t, table(Table{AllRows: true}, "k"), "k,n\na,5\nb,6\nTotal,11\n", "a=…", "b=…", "Total=…")
	check(t, table(Table{HasNoTitle: true}, ""), "Sales report\na\nb\n", `={"Sales report":"a"}`, `={"Sales report":"b"}`)
}

func TestIndexColumnsNeedNoNames(t *testing.T) {
	plain := table(Table{}, "")
	for _, separator := range separators {
		content := strings.ReplaceAll(",,state\neu,web,up\neu,db,down\n", ",", string(separator))
		check(t, plain, content, `={"column_1":"eu","column_2":"web","state":"up"}`, "=…down")
	}
	check(t, plain, ",,,state\neu,a,web,up\neu,b,db,down\n", "=…up", "=…down")

	// A title in the last column remains a title.
	check(t, plain, ",,Sales report\nk,city,state\na,Rome,up\n", "…left out", `={"k":"a",…`)
	check(t, plain, ",,Customers\nk,city,n\na,Rome,5\n", "…left out", `={"k":"a",…`)
	check(t, plain, ",,Customers\n\nk,city,state\na,Rome,up\n", "…left out", `={"k":"a",…`)
	check(t, table(Table{}, "k"), ",,Customers\nk,city,state\na,Rome,up\n", "…left out", "a=…")
}

func TestNamedColumnsKeepARowThatLooksLikeATotal(t *testing.T) {
	const kept, leftOut = "warning: …--skip-totals", "warning: …left out"
	keyed := table(Table{}, "k")
	check(t, keyed, "k,n\na,5\nb,6\ntotal,11\n", "a=…", "b=…", kept, `total={"k":"total","n":"11"}`)
	check(t, table(Table{Columns: []string{"k", "n"}}, ""), "a,5\nb,6\ntotal,11\n", "=…", "=…", kept, `={"k":"total","n":"11"}`)
	check(t, keyed, "k,n\na,5\nb,6\nsubtotal,11\ntax,1\ntotal,12\n", "a=…", "b=…", kept, "subtotal=…", "tax=…", "total=…")
	check(t, keyed, "k,n\na,5\nb,6\nsum,11\ntotal,11\nSource: ERP,\n", "a=…", "b=…", kept, "sum=…", "total=…", leftOut)

	check(t, keyed, "k,n\na,5\nb,6\n\ntotal,11\n", "a=…", "b=…", leftOut)
	check(t, keyed, "k,city,n\na,Rome,5\nb,Oslo,6\ntotal,,11\n", "a=…", "b=…", leftOut)
	check(t, keyed, "k,n\n1,5\n2,6\ntotal,11\n", "1=…", "2=…", leftOut)
	check(t, table(Table{SkipTotals: true}, "k"), "k,n\na,5\nb,6\ntotal,11\n", "a=…", "b=…", leftOut)
}

func TestDoubtsStopBeforeTheFirstRecord(t *testing.T) {
	for content, want := range map[string]string{
		"Account;1\nOwner;Ann\n\nday;text;n\n1;a;2\n":             "--skip-lines 0 or --skip-lines 3",
		",Q1,,Q2,\nk,a,b,c,d\nx,1,2,3,4\n":                        "--skip-lines 1",
		"k,n\na,1\n\ncity,land,people\nRome,I,3\n":                "--skip-lines 3",
		"Sales report\nMarch\n1;2\n3;4\n":                         "--skip-lines",
		"<html>\n<table>\n":                                       "HTML",
		"[\n {\n  \"a\": 1,\n":                                    "--format json",
		encode(charmap.Windows1251, "k;city\n1;Rome\n2;Москва\n"): "iconv",
	} {
		check(t, table(Table{}, ""), content, "error: …"+want)
	}
}

func TestFormatThatIsNotStated(t *testing.T) {
	auto, stated := &Reader{Keys: Keys{Optional: true}}, lines(Keys{Optional: true})
	for _, content := range []string{"[\n {\n  \"a\": 1\n },\n {}\n]\n", "\r\n{\r\n \"a\": 1\r\n}\r\n{}", "[{\"a\":1},\n{}]"} {
		check(t, auto, content, "warning: …read as JSON", `={"a":1}`, "={}")
	}
	check(t, auto, "\r{}\r{}\r", "warning: …CR alone", "={}", "={}")
	check(t, stated, "{\n}\n", "={", "=}")
	check(t, auto, "[INFO] a\n\n{ \"a\": 1 } \n", "=[INFO] a", "=", `={ "a": 1 } `)
	check(t, auto, "{\"a\":1,\n{\"a\":2}\n", "warning: …does not end", `={"a":1,`, `={"a":2}`)
	check(t, auto, "{\n\"a\":1}\n[INFO] a\n", "warning: …--format json", "={", `="a":1}`, "=[INFO] a")
	check(t, auto, `[{"a":1},{}]`, "warning: …--format json", `=[{"a":1},{}]`)
	check(t, auto, "[\n {\"a\": 1},\n]\n", "error: …not valid")
	check(t, auto, "[\n {\"a\": 1},\n", "error: …not valid")
	check(t, auto, "PK\x03\x04\x14", "error: …save the sheet as CSV")
	check(t, auto, "\x1f\x8b\x08a\nmore", "error: …gzip -dc")
	check(t, auto, "\x1f\x8b\x08a", "warning: …gzip", "=\x1f\x8b\x08a")
}

func TestFixedKeyThatNamesAField(t *testing.T) {
	fixed := func(format, key string) *Reader { return &Reader{Format: format, Keys: Keys{Fixed: key}} }
	check(t, fixed(CSV, "user"), "User,n\na,1\nb,2\n", `warning: …--key-column "User"`, "user=…", "user=…")
	check(t, fixed("", "user"), "user;n\n", `warning: …--key-column "user"`, "user=user;n")
	check(t, fixed("", "user.id"), `{"user":{"id":1}}`, `warning: …--key-json "user.id"`, "user.id=…")
	check(t, fixed(JSON, "a"), `{"user":"a"}`, "a=…")
}

func TestOpenPipeWaitsOnlyForABoundedTime(t *testing.T) {
	for _, c := range []struct {
		format, content, later, last string
		stop                         bool
		wait                         time.Duration
	}{
		{content: "a\n", last: "a"},
		{content: "[2026-03-01] a\n", last: "[2026-03-01] a"},
		{content: "{\"a\":1}\n", last: `{"a":1}`},
		{content: "{\n}\n", last: "{}", wait: patience},
		{content: "{\n}\n", later: "ready\n", last: "ready", wait: 2 * time.Second},
		{content: "[\n", later: " {\n }\n]\n", last: "{}", wait: 2 * time.Second},
		{format: CSV, content: "a;b\r1;2\r", last: `{"a":"1","b":"2"}`, wait: patience},
		{format: CSV, content: "a\n1\n", last: `{"a":"1"}`, wait: patience + longPatience},
		{format: CSV, content: "a\n1\n", last: `{"a":"1"}`, stop: true},
		{format: CSV, content: "k,n\na,1\nb,2\nTotal,3\n", last: `{"k":"Total","n":"3"}`, wait: 2 * patience},
		{format: CSV, content: "Sales\nMarch\n", later: "k;n\na;1\n", last: `{"k":"a","n":"1"}`, wait: patience + longPatience},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, out := io.Pipe()
			go func() { _, _ = io.WriteString(out, c.content) }()
			defer time.AfterFunc(2*time.Second, func() { _, _ = io.WriteString(out, c.later) }).Stop()
			defer time.AfterFunc(time.Hour, func() { _ = out.Close() }).Stop()
			defer out.Close()
			stop, began := make(chan struct{}), time.Now()
			if c.stop {
				close(stop)
			}
			r := Reader{Files: []string{"-"}, Stdin: in, Format: c.format, Limit: 100, Warn: func(string) {}, Stop: stop}
			if err := r.Read(func(r Record) bool { return string(r.Data) != c.last }); err != nil || time.Since(began) != c.wait {
				t.Errorf("%+v: %v after %v", c, err, time.Since(began))
			}
		})
	}
}

func TestCheckSeesARedirectedFileAndLeavesItUnread(t *testing.T) {
	name := filepath.Join(t.TempDir(), "in")
	if err := os.WriteFile(name, []byte("k,v\n1,2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	in, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	r := table(Table{}, "missing")
	if r.Files, r.Stdin, r.Limit = []string{"-"}, in, 100; r.Check() == nil {
		t.Error("Check accepts a missing column")
	}
	if got := read(table(Table{}, "k"), in); len(got) != 1 || got[0] != `1={"k":"1","v":"2"}` {
		t.Errorf("got %q", got)
	}
}

func TestNumbersChangeOnlyInNamedColumns(t *testing.T) {
	comma := table(Table{DecimalComma: []string{"n"}}, "")
	check(t, comma, "k;n\n1.250;-1.250,5\nb;n/a\nc;2.5\n", `={"k":"1.250","n":"-1250.5"}`, `={"k":"b","n":"n/a"}`,
		"stdin, line 4: …no number")
	check(t, comma, "k;v\n", `error: …no column "n"`)
	check(t, table(Table{}, ""), "k;n\na;1,250\nb;2,5\n",
		`warning: …--decimal-comma "n" stores 1.250, and --decimal-point "n" stores 1250`,
		`={"k":"a","n":"1,250"}`, `={"k":"b","n":"2,5"}`)
}
