package input

import (
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// checkRows compares the records of a table with those of a reader that guesses nothing, and returns the warnings.
func checkRows(t *testing.T, content, key string) (warnings string) {
	t.Helper()
	records := func(options Table) []string {
		r := table(options, key)
		r.Limit, warnings = 1<<10, ""
		return slices.DeleteFunc(read(r, strings.NewReader(content)), func(event string) bool {
			warning, found := strings.CutPrefix(event, "warning:")
			if found {
				warnings += warning
			}
			return found
		})
	}
	if want, got := records(Table{HasNoTitle: true, AllRows: true}), records(Table{}); !slices.Equal(got, want) {
		t.Errorf("%q: got %q%s", content, got, warnings)
	}
	return warnings
}

func TestDoubtsAboutACleanTableOnlyWarn(t *testing.T) {
	for want, contents := range map[string][]string{
		"may be a total": {
			"k,count,price\nShell,1,10\nBP,1,20\nTotal,2,75\n", "k,city\nShell,Rome\nTotal,\n", "sku,name\n1,a\nTOTAL,Cereal\n",
			"code\n1\n2\nSUM\n", "k,city,n\nShell,Rome,1\nTotal,,1\n", "k,n\na,1\nb,2\nTotal sales,3\n",
		},
		"may be a note": {"k,n\nHome,5\nPage 2,\n", "k,n\na,5\nConfidential Ltd,\n", "k,n\r\r\nHome,5\r\r\nPage 2,\r\r\n"},
		"--skip-lines": {
			"Issue summary\nslow\nbroken\n", "Sales 2025\nhigh\nlow\n", "score\nabsent\n1\n2\n", "Full name\n\nAnn\nBob\n",
			"k,n\na,1\n\nb,pending\nc,2\n", ",a,b\nx,low,u\ny,1,v\n", "a,b,\nx,open,c\ny,1,\n", "k,\nAnn,\nBob,late\nEve,\n",
			"tags\na\nb;c\nd;e\nf;g\n", "tags\nb|c\nd|e\n", "Path\nroot\nx\ty\tz\nu\tv\tw\n",
			"Orders\nname\nAnn\n", "name  city\nAnn   Rome\nBob   Oslo\n",
			"k, n\na,open\nb,1\n", "Name:,Age\nAnn,old\nBob,3\n", "Sales,EMEA,Q1\nk,n,m\na,1,2\nb,2,3\n",
		},
		"another table":   {"k,n\n" + strings.Repeat("a,1\n", sampleRows) + "\ncity,people\nRome,3\n"},
		"looks like data": {"Ann,2026-01-01\nBob,2026-01-02\n"},
	} {
		for _, content := range contents {
			if got := checkRows(t, content, ""); !strings.Contains(got, want) {
				t.Errorf("%.80q: warnings %q, want %q", content, got, want)
			}
		}
	}
	checkRows(t, "k,n\n---,\na,1\n", "")
	checkRows(t, "tags\na\nb;c\nd;e\nf;g\n", "tags")
	checkRows(t, "k,\nAnn,open\nBob,1\n", "k")
}

func TestGeneratedCleanTablesKeepEachRow(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		cells, separator := make([]string, 2+r.IntN(4)), pick(r, ",", ";", "\t")
		for i := range cells {
			cells[i] = pick(r, "name", "id", "2025", "Sales 2025", "Total", "Created by", "Issue summary", "# of items")
		}
		if len(cells) > 2 && r.IntN(2) == 0 {
			cells[r.IntN(len(cells))] = ""
		}
		content := strings.Join(cells, separator) + "\n"
		for range 1 + r.IntN(6) {
			for i := range cells {
				cells[i] = pick(r, "", "", "7", "2026-03-01", "open", "n/a", "a|b", `"Smith, Ann"`, "Annual report")
			}
			cells[0] = pick(r, "Acme", "Page 2", "Note: call", "March 2026")
			content += strings.Join(cells, separator) + "\n"
		}
		checkRows(t, content, "")
	}
}

func TestGeneratedColumnsOfListsKeepEachRow(t *testing.T) {
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 2))
		content, separator := pick(r, "tags", "Full name", "2025", "Total", "# of items")+"\n", pick(r, ";", "|", "\t", "; ")
		for range 1 + r.IntN(6) {
			items := make([]string, 1+r.IntN(3))
			for i := range items {
				items[i] = pick(r, "red", "blue", "Ann Smith", "n/a", "a@example.com")
			}
			content += strings.Join(items, separator) + "\n"
		}
		checkRows(t, content, "")
	}
}

func TestLogsThatStartLikeJSONStayLines(t *testing.T) {
	for _, content := range []string{
		"[\n[INFO] a\n[INFO] b", "{\n{\"a\":1}\n{\"a\":2}", "{\n 'a': 1\n}\nINFO x", "{\"a\":1,\n \"b\":NaN}",
	} {
		want := strings.Split("warning: …--format json\n="+strings.ReplaceAll(content, "\n", "\n="), "\n")
		check(t, &Reader{Keys: Keys{Optional: true}}, content, want...)
	}
}

func TestOpenLogThatStartsLikeJSONFlows(t *testing.T) {
	later := []string{"ready", "{ main", "\tat a, b ", "[] none", `{"cut":`, "done"}
	for _, start := range []string{"[\n", "{\n", "{\"a\":1,\n", "{\n 'a': 1\n}\n", "{\n \"a\": 1\n}\n"} {
		synctest.Test(t, func(t *testing.T) {
			in, out := io.Pipe()
			defer out.Close()
			go func() { _, _ = io.WriteString(out, start) }()
			defer time.AfterFunc(time.Minute, func() { _, _ = io.WriteString(out, strings.Join(later, "\n")+"\n") }).Stop()
			defer time.AfterFunc(time.Hour, func() { _ = out.Close() }).Stop()
			r, began := Reader{Files: []string{"-"}, Stdin: in, Limit: 100, Warn: func(string) {}}, time.Now()
			var got []string
			err := r.Read(func(r Record) bool {
				if time.Since(began) == time.Minute {
					got = append(got, string(r.Data))
				}
				return true
			})
			if err != nil || !slices.Equal(got, later) {
				t.Errorf("%q: got %q, %v", start, got, err)
			}
		})
	}
}
