package credentials

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/values"
	"shardstream/internal/yamlfile"
)

// endMarker is YAML's end of a document. As the last line, it shows that a file is complete, which a comment can't do.
const endMarker = "..."

func (s *Set) isComplete() bool { return lastLine(values.TextOf(s.text)) == endMarker }

// entryID identifies a key, a tenant, an issuer or a role.
type entryID struct{ list, name string }

// members has the optional fields of an entry, by their names. An absent field has a zero node.
type members map[string]*yaml.Node

// limits returns the optional fields of all keys, issuers and roles. The nodes are those of f.
func (f *file) limits() map[entryID]members {
	all := make(map[entryID]members)
	for i, e := range f.Keys {
		all[entryID{"keys", e.AccessKey}] = f.Keys[i].limits()
	}
	for i, e := range f.Issuers {
		all[entryID{"issuers", e.URL}] = members{"ca-file": &f.Issuers[i].CAFile, "jwks-file": &f.Issuers[i].JWKSFile}
	}
	for i, e := range f.Identities {
		all[entryID{"identities", e.Role}] = f.Identities[i].limits()
	}
	return all
}

// CheckRestrictions returns an error if s grants a permission only because it lacks a field that the entry had in old.
// Most defaults allow everything, and a file that was cut off at the end of a line is valid. The operator confirms such
// a removal with endMarker.
func (s *Set) CheckRestrictions(old *Set) error {
	if s.isComplete() || len(old.limits) == 0 {
		return nil
	}
	f, _ := decodeFile(s.text) // Next has decoded this text
	var lost []string
	for id, fields := range f.limits() {
		if names := fields.restore(old.limits[id]); len(names) > 0 {
			lost = append(lost, strings.Join(names, " and ")+" of "+id.name)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	hasGains := func(c Change) bool { return len(c.Gains) > 0 }
	if restricted, err := f.set(old); err == nil && !slices.ContainsFunc(s.ChangesSince(restricted), hasGains) {
		return nil
	}
	slices.Sort(lost)
	return fmt.Errorf("the file has lost a restriction (%s), so it may be cut off: restore the missing lines, "+
		"or confirm their removal with %q as the file's last line", strings.Join(lost, "; "), endMarker)
}

// restore adds the fields and the claims that only before has, and returns the names of the fields that it has changed.
func (m members) restore(before members) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(before)) {
		now, was := m[name], before[name]
		switch {
		case was.IsZero():
		case now.IsZero():
			*now = *was
			names = append(names, name)
		case name == "claims":
			if restoreClaims(now, was) {
				names = append(names, name)
			}
		}
	}
	return names
}

// restoreClaims adds the claims that only before has, and reports whether there are any.
func restoreClaims(now, before *yaml.Node) bool {
	var had, has map[string]yaml.Node
	_ = yamlfile.Value("claims", *before, &had) // setClaims reports the errors
	_ = yamlfile.Value("claims", *now, &has)
	all := make(map[string]yaml.Node)
	maps.Copy(all, had)
	maps.Copy(all, has)
	if len(all) == len(has) {
		return false
	}
	*now = yaml.Node{Kind: yaml.MappingNode}
	for name, patterns := range all {
		now.Content = append(now.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name}, &patterns)
	}
	return true
}

// limitsToRemember returns the fields with which CheckRestrictions compares the next file. f is the file of s, and before
// is the result for the previous file. Entries that f lacks stay in the result, because a slow writer may reach them later.
func (s *Set) limitsToRemember(f *file, before map[entryID]members) map[entryID]members {
	now, isValid := f.limits(), len(s.Missing) == 0
	if isValid && s.isComplete() {
		return now
	}
	last := f.lastEntry(s.text)
	for id, was := range before {
		switch {
		case now[id] == nil:
			now[id] = was
		case !isValid || id == last:
			now[id].restore(was)
		}
	}
	return now
}

// lastEntry returns the key, issuer or role with which the file's text ends, and which a slow writer may continue.
func (f *file) lastEntry(text []byte) entryID {
	lists, _ := yamlfile.Read(text) // f was decoded from it
	switch list := lists[len(lists)-1].Name; {
	case list == "keys" && len(f.Keys) > 0:
		return entryID{list, f.Keys[len(f.Keys)-1].AccessKey}
	case list == "issuers" && len(f.Issuers) > 0:
		return entryID{list, f.Issuers[len(f.Issuers)-1].URL}
	case list == "identities" && len(f.Identities) > 0:
		return entryID{list, f.Identities[len(f.Identities)-1].Role}
	}
	return entryID{}
}
