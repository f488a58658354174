package credentials

import (
	"cmp"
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

// NeedsEndMarker reports whether an entry has a field whose removal CheckRestrictions could refuse.
func (s *Set) NeedsEndMarker() bool {
	if s.isComplete() {
		return false
	}
	for _, entry := range s.limits {
		for _, field := range entry.fields {
			if !field.IsZero() {
				return true
			}
		}
	}
	return false
}

// entryID identifies a key, a tenant, an issuer or a role.
type entryID struct{ list, name string }

// members has the optional fields of an entry, by their names. An absent field has a zero node.
type members map[string]*yaml.Node

// entryLimits is what a gateway remembers of an entry.
type entryLimits struct {
	fields    members
	secret    string // or the name of its file; empty unless the entry is a key
	isDeleted bool   // the last file lacked the entry
}

// isContinuedBy reports whether an entry with the same name in a later file is the same entry, and so inherits the remembered
// fields. A deleted key that returns with another secret is a new key, unless that secret is a prefix of the old one, and so may
// merely be cut off.
func (was entryLimits) isContinuedBy(now entryLimits) bool {
	return !was.isDeleted || strings.HasPrefix(was.secret, now.secret)
}

// limits returns the optional fields of all keys, issuers and roles. The nodes are those of f.
func (f *file) limits() map[entryID]entryLimits {
	all := make(map[entryID]entryLimits)
	for i, e := range f.Keys {
		all[entryID{"keys", e.AccessKey}] = entryLimits{fields: f.Keys[i].limits(), secret: cmp.Or(e.SecretKey, e.SecretKeyFile)}
	}
	for i, e := range f.Issuers {
		all[entryID{"issuers", e.URL}] = entryLimits{fields: members{"ca-file": &f.Issuers[i].CAFile, "jwks-file": &f.Issuers[i].JWKSFile}}
	}
	for i, e := range f.Identities {
		all[entryID{"identities", e.Role}] = entryLimits{fields: f.Identities[i].limits()}
	}
	return all
}

func hasGains(changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return len(c.Gains) > 0 })
}

// CheckRestrictions returns an error if s grants a permission only because it lacks a field that the entry had in old. Most
// defaults allow everything, and a file that was cut off at the end of a line is valid. For example, a key that loses its last
// line "streams: [orders]" may use all streams. The operator confirms such a removal with endMarker. If old had that marker, s
// needs it for any gain, because a new entry may be cut off too.
//
// To find out whether the lost fields matter, CheckRestrictions puts them back into a copy of the file, and compares s with that
// copy.
func (s *Set) CheckRestrictions(old *Set) error {
	if s.isComplete() || len(old.limits) == 0 {
		return nil
	}
	if old.expectsMarker && hasGains(s.ChangesSince(old)) {
		return fmt.Errorf("the file has lost its last line %q, so it may be cut off: restore the missing lines", endMarker)
	}
	f, _ := decodeFile(s.text) // Next has decoded this text
	var lost []string
	for id, now := range f.limits() {
		was := old.limits[id]
		if !was.isContinuedBy(now) {
			continue
		}
		if names := now.fields.restore(was.fields); len(names) > 0 {
			lost = append(lost, strings.Join(names, " and ")+" of "+id.name)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	if restricted, err := f.set(old); err == nil && !hasGains(s.ChangesSince(restricted)) {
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

// limitsToRemember returns the fields with which CheckRestrictions compares the next file. f is the file of s, and before is the
// result for the previous file.
//
// A gateway can see several fragments while a slow writer rewrites the file, and a restriction must not be forgotten between
// them. So only a valid file with endMarker replaces the memory. Otherwise, entries that f lacks stay in it, because the writer
// may reach them later. An entry also keeps its earlier fields if it may be cut off: it is the file's last entry, or the file
// has missing values.
func (s *Set) limitsToRemember(f *file, before map[entryID]entryLimits) map[entryID]entryLimits {
	now, isValid := f.limits(), len(s.Missing) == 0
	if isValid && s.isComplete() {
		return now
	}
	last := f.lastEntry(s.text)
	for id, was := range before {
		entry, isPresent := now[id]
		mayBeCutOff := !isValid || id == last
		switch {
		case !isPresent:
			was.isDeleted = true
			now[id] = was
		case mayBeCutOff && was.isContinuedBy(entry):
			entry.fields.restore(was.fields)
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
