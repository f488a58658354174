package recordfilter

import (
	"context"
	"reflect"
	"strings"
	"testing"
)

func TestLocate(t *testing.T) {
	long := strings.Repeat("€", 2000)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		Conditions
		data string
		want *Excerpt
	}{
		{Conditions{Text: "Ü."}, "üx ü. b", &Excerpt{4, 7, "üx ", "ü.", " b"}},
		{Conditions{Text: "a", Regexp: `\d+`}, "\xffa 47", &Excerpt{3, 5, "a ", "47", ""}},
		{Conditions{Text: "x"}, long + "X" + long, &Excerpt{6000, 6001, long[:159], "X", long[:159]}},
		{Conditions{Regexp: "€+"}, long + "x", &Excerpt{0, 6000, "", long[:159], ""}},
		{Conditions{Where: "a"}, `{"a":1}`, nil},
	} {
		f, err := New(c.Conditions)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Locate(t.Context(), []byte(c.data)); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v: got %+v, want %+v", c.Conditions, got, c.want)
		}
		if len(c.data) > len(long) && f.Locate(ended, []byte(c.data)) != nil {
			t.Errorf("%+v ignores the end of its context", c.Conditions)
		}
	}
}
