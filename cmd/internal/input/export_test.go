package input

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/pack"
)

const (
	searchedLine = `{"partitionKey":"k","shardId":"0","arrival":"","data":"aGk="}` + "\n"
	salvagedLine = `{"stream":"a","shard":"0","arrival":"","partitionKey":"k","data":"aGk="}` + "\n"
)

func TestExportEncodings(t *testing.T) {
	r := &Reader{Format: Export}
	for _, form := range saved(searchedLine + salvagedLine) {
		check(t, r, form, "k=aGk=", "k=hi")
	}
	for line, want := range map[string]string{
		"[\n{\n \"partitionKey\": \"k\",\n \"dataBase64\": \"/w==\"\n}\n]": "k=\xff",

		`{"partitionKey":"k","recordId":"0","data":"a\nb"}`: "k=a\nb",
		`{"partitionKey":"k","shard":"0","data":""}`:        "k=",
		`{"partitionKey":"k","data":"aGk="}`:                "…could be text or base64",
		`{"PartitionKey":"k","Data":"aGk="}`:                "…not an exported record",
		`{"partitionKey":7,"dataBase64":""}`:                "…is not a string",
		`{"shardId":"0","data":{}}`:                         "…is not a string",
		`{"data":"","dataBase64":""}`:                       "…has either",
		`{"dataBase64":"a"}`:                                "…not a base64 string",
		`{"dataBase64":null}`:                               "…not a base64 string",
		"{\"shardId\":\"0\",\"data\":\"\xfc\"}":             "…another encoding",
		"hello":                                             "…not JSON",
	} {
		check(t, r, line, want)
	}
	check(t, r, `{"dataBase64":"`+strings.Repeat("A", 136)+`"}`, "…stream record-size")
	check(t, r, `{"dataBase64":"aGk="}`, hashName([]byte("hi"))+"=hi")
	check(t, &Reader{Format: Export, Keys: Keys{Optional: true}}, `{"dataBase64":"aGk="}`, "=hi")
}

func TestAggregatesStayWholeOnlyIfTheirKeyRoutesThem(t *testing.T) {
	whole := pack.Aggregate("k=x", "k=y")
	for aggregate, want := range map[string][]string{
		whole:                            {"k=" + whole},
		pack.Aggregate("k=x", "other=y"): {"k=x", "other=y"},
		pack.Aggregate("other=x"):        {"other=x"},
		pack.Seal(pack.Field(1, "k"), pack.Field(2, "7"), pack.Part(0, "x")): {"k=x"},
	} {
		line := fmt.Sprintf(`{"partitionKey":"k","dataBase64":%q}`, base64.StdEncoding.EncodeToString([]byte(aggregate)))
		check(t, &Reader{Format: Export}, line, want...)
	}
}

func TestExportTruncatedAtEachByte(t *testing.T) {
	const line = `{"partitionKey":"ü","shardId":"0","part":10,"gzip":true,"data":"{\"a\":\u0000}"}`
	for end := 1; end < len(line); end++ {
		check(t, &Reader{Format: Export}, searchedLine+line[:end], "k=aGk=", "stdin, line 2: the file is truncated…")
	}
}

func TestAnExportNeedsItsFormat(t *testing.T) {
	for _, line := range []string{searchedLine, salvagedLine} {
		check(t, &Reader{}, line+line, "error: …--format export")
		check(t, byPath("partitionKey"), line, "k={…")
		check(t, lines(Keys{}), line, "…={")
	}
	check(t, &Reader{}, `{"arrival":"10:00","data":"x"}`, "…={")
}

func TestSalvagedStreamsAreNotMixed(t *testing.T) {
	content := salvagedLine + `{"stream":"b","shard":"0","partitionKey":"of b","data":""}`
	path := filepath.Join(t.TempDir(), "salvaged.jsonl")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	r := &Reader{Files: []string{path}, Format: Export, Limit: 100}
	if err := r.Check(); !strings.Contains(fmt.Sprint(err), `line 2: the input has records of the streams "a" and "b"`) {
		t.Errorf("Check returns %v", err)
	}
	check(t, r, content, "k=hi", "error: …--source-stream")
	for source, want := range map[string]string{"b": "of b=", "c": `error: the input has no valid record of the stream "c"`} {
		got := read(&Reader{Format: Export, SourceStream: source}, strings.NewReader(content))
		if len(got) != 2 || !strings.Contains(got[0], "left out") || got[1] != want {
			t.Errorf("stream %s: %q", source, got)
		}
	}
}
