package cli

import (
	"fmt"
	"reflect"
	"regexp"

	"github.com/alecthomas/kong"
)

var nameForm = regexp.MustCompile(`^[a-zA-Z0-9_.-]{1,128}$`)

// ValidName reports whether a stream, a queue or a channel can have the name.
func ValidName(name string) bool { return nameForm.MatchString(name) }

var accountForm = regexp.MustCompile(`^[0-9]{12}$`)

// CheckAccount returns a usage error unless the value of --account-id is valid or empty.
func CheckAccount(id string) error {
	if id != "" && !accountForm.MatchString(id) {
		return Usagef("--account-id %q: want 12 digits without dashes, such as 111122223333", id)
	}
	return nil
}

// checkRanges returns an error if a flag's number is not what its tag "want" says: "1 to 10", "at least 1" or "more than 0".
func checkRanges(command *kong.Context) error {
	for _, f := range command.Flags() {
		if want := f.Tag.Get("want"); want != "" && !inRange(f.Target.Convert(reflect.TypeFor[float64]()).Float(), want) {
			return Usagef("--%s %v: want %s", f.Name, f.Target, want)
		}
	}
	return nil
}

func inRange(n float64, want string) bool {
	has := func(form string, bounds ...any) bool {
		_, err := fmt.Sscanf(want, form, bounds...)
		return err == nil
	}
	var low, high float64
	return has("%f to %f", &low, &high) && low <= n && n <= high || has("at least %f", &low) && n >= low || want == "more than 0" && n > 0
}
