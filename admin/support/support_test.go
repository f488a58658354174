package support

import (
	"fmt"
	"strings"
	"testing"
)

func TestRecentKeepsTheLastWholeLines(t *testing.T) {
	var r Recent
	const lines = 5000
	for i := range lines {
		fmt.Fprintf(&r, "line %0999d\n", i)
	}
	got := r.String()
	if len(got) < recentBytes-1005 || len(got) > 2*recentBytes || !strings.HasPrefix(got, "line ") || !strings.HasSuffix(got, fmt.Sprintln(lines-1)) {
		t.Errorf("%d bytes, from %.10q to %q", len(got), got, got[len(got)-10:])
	}
}

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		`https://u:p@ss@kms:1/a?token=t&b=c x`:      `https://REDACTED@kms:1/a?REDACTED x`,
		`{"error":"Post \"http://h/?k=v\": EOF"}`:   `{"error":"Post \"http://h/?REDACTED\": EOF"}`,
		`http://h:1/a user=me@example.org ready? y`: `http://h:1/a user=me@example.org ready? y`,
	} {
		if got := redact(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNamesStayInTheBundle(t *testing.T) {
	for name, want := range map[string]string{"..": "brokers/_.", "a/../../b": "brokers/a_.._.._b", "10.0.0.1:7070": "brokers/10.0.0.1_7070"} {
		if got := Dir("brokers", name); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
