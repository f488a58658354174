package cli

import (
	"regexp"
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
