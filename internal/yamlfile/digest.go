package yamlfile

import (
	"crypto/sha256"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Digest returns a hash of the values in a valid file. It ignores comments, quoting, layout, aliases, and the order of
// fields and list entries. The hash has no key, so it can confirm a guess of the file's secrets.
func Digest(text []byte) string {
	fields, _ := Read(text)
	return make(digests).ofFields(fields)
}

// digests has the results for lists and mappings, by line and column, because aliases can multiply or form cycles.
type digests map[[2]int]string

func (d digests) ofValue(m Member) string {
	if text, err := m.Text(); err == nil {
		return hashOfSet("text", text)
	}
	place := [2]int{m.Value.Line, m.Value.Column}
	if digest, seen := d[place]; seen {
		return digest
	}
	// The placeholder ends the recursion if an alias refers back to this node.
	d[place] = ""
	if m.Value.Kind == yaml.SequenceNode {
		items, _ := m.Items()
		d[place] = d.ofItems(items)
	} else {
		fields, _ := m.Members()
		d[place] = d.ofFields(fields)
	}
	return d[place]
}

func (d digests) ofItems(items []Member) string {
	if len(items) == 0 {
		return hashOfSet("text", "") // a list without a value is empty too
	}
	var parts []string
	for _, item := range items {
		parts = append(parts, d.ofValue(item))
	}
	return hashOfSet("list", parts...)
}

func (d digests) ofFields(fields []Member) string {
	var parts []string
	for _, field := range fields {
		parts = append(parts, hashOfSet("name", field.Name)+d.ofValue(field))
	}
	return hashOfSet("fields", parts...)
}

// hashOfSet hashes parts regardless of their order. They are joined without a separator, so several parts must have equal
// lengths.
func hashOfSet(kind string, parts ...string) string {
	slices.Sort(parts)
	sum := sha256.Sum256([]byte(kind + strings.Join(parts, "")))
	return string(sum[:])
}
