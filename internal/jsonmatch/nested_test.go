package jsonmatch

import "testing"

func TestOverlooksNested(t *testing.T) {
	const other = `{"user":{"id":9,"level":7}}`
	for _, c := range []struct {
		condition, doc string
		want           bool
	}{
		{"user = 7", `{"user":[7,8]}`, true},
		{"user = 7", `{"user":[8,9]}`, false},
		{"user = 7", other, true},
		{"user = 7 or user.id = 7", other, false},
		{"user = 7 or user.id = 7", `{"user":[7,8]}`, true},
		{"user = 7 or user.id = 7", `{"user":[{"id":7}]}`, true},
	} {
		condition, err := ParseCondition(c.condition)
		if err != nil {
			t.Fatal(err)
		}
		if got := condition.OverlooksNested([]byte(c.doc)); got != c.want {
			t.Errorf("%s on %s: got %v", c.condition, c.doc, got)
		}
	}
}
