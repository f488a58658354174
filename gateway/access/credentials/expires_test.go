package credentials

import (
	"testing"
	"time"
)

func TestExpiresWithoutZoneIsUTC(t *testing.T) {
	want := time.Date(2027, 1, 31, 0, 0, 0, 0, time.UTC)
	for text, valid := range map[string]bool{
		"2027-01-31": true, "2027-01-31 00:00": true, `"2027-01-31T01:00:00+0100"`: true, "1801353600": true,
		"30d": false, "now": false, "20270131": false,
	} {
		s, err := Parse([]byte(keyK + "    expires: " + text))
		if (err == nil) != valid || valid && !s.Find([]byte("k")).Secret.Expires.Equal(want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
