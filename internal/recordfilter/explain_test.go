package recordfilter

import (
	"context"
	"strings"
	"testing"
)

func explain(ctx context.Context, t *testing.T, c Conditions, records ...string) (saw, warnings string) {
	t.Helper()
	f, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	var s Sample
	for _, r := range records {
		s.Add([]byte(r))
	}
	return strings.Join(f.Explain(ctx, &s, true), " "), strings.Join(f.Warnings(ctx, &s), " ")
}

func TestExplain(t *testing.T) {
	orders := []string{
		`{"total":"20","status":"Failed","user":{"id":7},"items":[{"sku":"a"},{"sku":"b"}]}`,
		`{"total":"100","status":"paid","user":{"id":8},"first name":"Ada"}`,
	}
	for c, want := range map[Conditions]string{
		{Where: "totl > 1 and totl < 9"}:      "No record has the field totl; 2 have total.",
		{Where: "TOTAL > 1"}:                  "No record has the field TOTAL; 2 have total.",
		{Where: "user.Id = 7"}:                "No record has the field user.Id; 2 have id.",
		{Where: "items[*].skus = a"}:          "No record has the field items[*].skus; 1 has sku.",
		{Where: "user_id = 7"}:                "No record has the field user_id.",
		{Where: "total > 100"}:                "",
		{Where: "total = 20 and user.id = 8"}: "",
		{Pattern: `{"total":[20]}`}:           "",
		{Where: "total > $499"}:               "The value $499 counts as text. A number looks like 1250.5, without a unit or separators.",
		{Where: "total > 2026-01-31"}:         "",
		{Where: "status = “paid”"}:            `The curly quotes in “paid” count as part of the value. Use straight quotes, like "paid".`,
		{Text: "“paid”"}:                      "The curly quotes count as part of the text. A text needs no quotes.",
		{Text: "absent"}:                      "",
	} {
		if saw, warnings := explain(t.Context(), t, c, orders...); saw != want || warnings != "" {
			t.Errorf("%+v:\n got %s %s\nwant %s", c, saw, warnings, want)
		}
	}
}

func TestExplainClaimsOnlyWhatItSaw(t *testing.T) {
	const missing = "record has the field total."
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for records, want := range map[string]string{
		"a;b":               `No record is JSON, which conditions and patterns need. One starts with "a;b".`,
		`{"a":1} {"total":`: "No " + missing,
		strings.Repeat(`{"a":1} `, sampleRecords):      "No " + missing,
		strings.Repeat(`{"a":1} `, sampleRecords+1):    "In a sample of 200 records, no " + missing,
		strings.Repeat("x", maxSampled+1) + ` {"a":1}`: "In a sample of 1 record, no " + missing,
	} {
		if saw, _ := explain(t.Context(), t, Conditions{Where: "total"}, strings.Fields(records)...); saw != want {
			t.Errorf("got %s\nwant %s", saw, want)
		}
		if saw, _ := explain(ended, t, Conditions{Where: "total"}, strings.Fields(records)...); saw != "" {
			t.Errorf("after the context has ended: %s", saw)
		}
	}
}

func TestWarningsNameUnreadNumbers(t *testing.T) {
	for value, want := range map[string]bool{
		"19,90": true, "1,250.50": true, "1.250,50 €": true, "$5": true, "12%": true, "1\u00a0250": true, "(7)": true,
		"19.90": false, "": false, "n/a": false, "2026-01-31": false,
	} {
		for where, isNumeric := range map[string]bool{"a > 1": true, "a != 5": true, `a = "5"`: false, "a": false} {
			_, warnings := explain(t.Context(), t, Conditions{Where: where}, `{"a":"5"}`, `{"a":"`+value+`"}`)
			if strings.Contains(warnings, `"`+value+`"`) != (want && isNumeric) {
				t.Errorf("%s with %q: %q", where, value, warnings)
			}
		}
	}
}

func TestWarningAboutTextThatIsEqualOnlyByValue(t *testing.T) {
	for where, want := range map[string]string{
		"version = 1.10": `use quotes: version = "1.10".`, "version != 1.10": `use quotes: version != "1.10".`,
		`version = "1.10"`: "", "version = 1.1": "", "version >= 1.10": "", "version = 2": "", "amount = 1.10": "",
	} {
		f, err := New(Conditions{Where: where})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Match(t.Context(), []byte(`{"version":"1.1","amount":1.1}`), new([]byte))
		if got := strings.Join(f.MatchWarnings(), " "); err != nil || !strings.HasSuffix(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q and %v, want %q", where, got, err, want)
		}
	}
}

func TestOrderingDatesWarnsUnlessTheyAreISO(t *testing.T) {
	check := func(where, value string, want bool) {
		t.Helper()
		f, err := New(Conditions{Where: where})
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Match(t.Context(), []byte(`{"d":"`+value+`"}`), new([]byte))
		if got := strings.Join(f.MatchWarnings(), " "); err != nil || strings.Contains(got, "ISO 8601") != want {
			t.Errorf("%s for %s: warnings %q, error %v", where, value, got, err)
		}
	}
	for _, date := range []string{
		"01/13/2026", "1/3/26 14:30", "13.01.2026", "13.01.26", "13-01-2026", "2026-1-3", "2026/01/13", "01/2026",
		"13-Jan-26", "January 13, 2026", "Tue, 13 Jan 2026 10:00:00 GMT", "13/Jan/2026:10:00:00",
	} {
		check("d > "+date, "2025-12-31", true)
		check(`d <= "2026-01-13"`, date, true)
		check("d = "+date, date, false)
	}
	for _, other := range []string{"2026-01-13", "2026-01-13T10:00:00Z", "2026-01", "1.2.10", "10.10.10.1", "Mayer", "14:30", "12.5"} {
		check("d > "+other, other, false)
	}
}
