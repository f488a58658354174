package values

import (
	"errors"
	"slices"
	"strings"
)

// Word returns a keyword in its usual spelling: lower case, with - for _.
func Word(s string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(s)), "_", "-")
}

// Bool reads true or false, yes or no, on or off, y or n, and 1 or 0, in any case.
func Bool(s string) (bool, error) {
	switch Word(s) {
	case "true", "yes", "on", "y", "1":
		return true, nil
	case "false", "no", "off", "n", "0":
		return false, nil
	}
	return false, errors.New("want true or false")
}

// Choice returns the choice that s names as a Word. A Bool stands for on or off, and warning for warn.
func Choice(s string, choices []string) (string, error) {
	words := []string{Word(s)}
	if on, err := Bool(s); err == nil {
		words = append(words, map[bool]string{true: "on", false: "off"}[on])
	} else if words[0] == "warning" {
		words = append(words, "warn")
	}
	for _, word := range words {
		if i := slices.IndexFunc(choices, func(c string) bool { return Word(c) == word }); i >= 0 {
			return choices[i], nil
		}
	}
	named := slices.DeleteFunc(slices.Clone(choices), func(c string) bool { return c == "" })
	list := strings.Join(named, ", ")
	if others, last, found := strings.CutLast(list, ", "); found {
		list = others + " or " + last
	}
	return "", errors.New("want " + list)
}
