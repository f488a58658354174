// Package yamlfile reads YAML files that grant rights or hold keys.
//
// YAML decodes a member without a value like an absent member, and in these files an absent member
// often means "no limit". So a struct declares each such member as a yaml.Node, and reads it with
// the functions of this package.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Decode decodes a file of one document into a struct, and refuses unknown members. The file must
// have the member list, with or without a value. Errors have one line and quote no values.
func Decode(text []byte, list string, into any) error {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(into); err != nil && err != io.EOF {
		return oneLine(err)
	}
	var members map[string]yaml.Node
	if err := yaml.Unmarshal(text, &members); err != nil {
		return oneLine(err)
	}
	if _, ok := members[list]; !ok {
		return fmt.Errorf("there is no list %q in the file; for an empty list, write %[1]s: []", list)
	}
	return CheckEnd(d)
}

// CheckEnd returns an error if a decoder has more than empty documents left.
func CheckEnd(d *yaml.Decoder) error {
	for {
		var rest any
		switch err := d.Decode(&rest); {
		case err == io.EOF:
			return nil
		case err != nil || rest != nil:
			return errors.New("the file has more than one document: remove the line --- between them")
		}
	}
}

// IsBlank reports whether a member is present but has no value: null, or a string of spaces at most.
func IsBlank(n yaml.Node) bool {
	var value any
	if n.IsZero() || n.Decode(&value) != nil {
		return false
	}
	text, isText := value.(string)
	return value == nil || isText && isSpace(text)
}

func isSpace(s string) bool { return strings.TrimSpace(s) == "" }

// Value decodes a member. It leaves into unchanged if the member is absent or blank.
func Value(n yaml.Node, into any) error {
	if n.IsZero() || IsBlank(n) {
		return nil
	}
	return oneLine(n.Decode(into))
}

// List decodes a list of strings, without its blank entries. *into is nil only if the member is absent.
func List(n yaml.Node, into *[]string) error {
	if *into = nil; n.IsZero() {
		return nil
	}
	*into = []string{}
	err := Value(n, into)
	*into = slices.DeleteFunc(*into, isSpace)
	return err
}

// noise matches the values, which may be secrets, and the Go types in YAML's errors.
var noise = regexp.MustCompile("^yaml: (unmarshal errors: )?| `.*`| (in type|into) \\S+")

// longWord matches a key that stands where a name belongs.
var longWord = regexp.MustCompile(`[A-Za-z0-9+/=]{40,}`)

func oneLine(err error) error {
	if err == nil {
		return nil
	}
	line := noise.ReplaceAllString(strings.Join(strings.Fields(err.Error()), " "), "")
	return errors.New(longWord.ReplaceAllString(line, "a value"))
}
