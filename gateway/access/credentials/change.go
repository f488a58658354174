package credentials

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"shardstream/internal/yamlfile"
)

// Next parses the file that replaces the file of s. A gateway keeps s if Next fails, so Next never
// fails because something was removed. It disables the entries that lack a value, and lists them in Gaps.
//
// inPlace means that the file was overwritten instead of replaced, so its writer may not have finished.
func (s *Set) Next(text []byte, inPlace bool) (*Set, error) {
	var f file
	if err := yamlfile.Decode(text, "keys", &f, "issuers", "identities"); err != nil {
		return nil, err
	}
	previous := s.text
	if s.previous != nil && bytes.HasPrefix(text, s.text) {
		previous = s.previous // the same writer may have continued
	}
	var kept []string
	list := lastList(text)
	if inPlace && list != "tenants" && mayBeCutOff(text, previous) {
		if endsWithinLine(text, previous) {
			return nil, errors.New("the file seems to be cut off within its last line; if it is complete, end it with a line break")
		}
		if list == "keys" && len(f.Keys) > 0 {
			last := &f.Keys[len(f.Keys)-1]
			kept = keepLimits(last.limits(), new(s.entries[last.AccessKey]).limits())
		} else if list == "identities" && len(f.Identities) > 0 {
			last := &f.Identities[len(f.Identities)-1]
			kept = keepLimits(last.limits(), new(s.identities[last.Role]).limits())
		}
	}
	next, err := f.set(s.settings)
	if err != nil {
		return nil, err
	}
	next.text, next.previous = text, previous
	if len(kept) > 0 {
		next.Gaps = append(next.Gaps, fmt.Errorf("the file may be cut off, so its last key or role does not get the default for %s; if the file is complete, end it with a comment",
			strings.Join(kept, " and ")))
	}
	if inPlace { // a slow writer may reach the other keys later
		next.entries, next.identities = merged(s.entries, next.entries), merged(s.identities, next.identities)
	}
	return next, nil
}

func merged[V any](older, newer map[string]V) map[string]V {
	all := maps.Collect(maps.All(older))
	maps.Copy(all, newer)
	return all
}

// lastList returns the name of the list with which a valid file ends.
func lastList(text []byte) string {
	members, _ := yamlfile.Read(text)
	return members[len(members)-1].Name
}

func lastLine(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(bytes.TrimSpace(text[bytes.LastIndexByte(text, '\n')+1:]))
}

// mayBeCutOff reports whether text has a new end, after which its last entry could continue.
func mayBeCutOff(text, previous []byte) bool {
	last := lastLine(text)
	return last != lastLine(previous) && !strings.HasPrefix(last, "#") && !strings.Contains(last, "}")
}

// endsWithinLine reports whether text ends within a value of the previous file. The beginning of
// orders-test names another stream.
func endsWithinLine(text, previous []byte) bool {
	last := lastLine(text)
	if bytes.HasSuffix(text, []byte("\n")) || strings.HasSuffix(last, ":") {
		return false
	}
	within := false
	for line := range strings.Lines(string(previous)) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), last)
		if ok && (rest == "" || rest[0] == ' ') {
			return false
		}
		within = within || ok
	}
	return within
}

// keepLimits gives an entry the limits that it has lost since the previous file, and returns their names.
// It changes nothing if the entry has a new member, because a cut adds none.
func keepLimits(now, before map[string]*yaml.Node) (kept []string) {
	for name, n := range now {
		if !n.IsZero() && before[name].IsZero() {
			return nil
		}
	}
	hasTenant, hasStreams := !now["tenant"].IsZero(), !before["tenant"].IsZero() || !before["streams"].IsZero()
	for _, name := range slices.Sorted(maps.Keys(now)) {
		isGrant := name == "leases" || name == "roles"
		switch {
		case !now[name].IsZero() || before[name].IsZero():
			continue
		case name == "streams" && hasTenant, isGrant && hasStreams:
			continue // the default is a limit too, and the operator may want it
		case isGrant:
			*now[name] = yaml.Node{Kind: yaml.SequenceNode}
		default:
			*now[name] = *before[name]
		}
		kept = append(kept, name)
	}
	return kept
}
