package deliveryroles

import (
	"testing"
	"time"
)

func TestFunctionsOfTheFlagGetItsTimeout(t *testing.T) {
	for given, want := range map[time.Duration]time.Duration{0: 16 * time.Minute, time.Minute: time.Minute} {
		if s, err := new(Set).WithFunctions([]string{"f=http://127.0.0.1:9100"}, given); err != nil || s.Function("f").Timeout != want {
			t.Errorf("%v does not give %v: %v", given, want, err)
		}
	}
}
