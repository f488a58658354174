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

// Next parses the file that replaces the file of s. If Next fails, a gateway uses the result of Revoke. Next never
// fails because something was removed. It disables the entries that lack a value, and lists them in Missing.
// A file with missing values gives nobody a new right.
//
// inPlace means that the file was overwritten instead of replaced, so its writer may not have finished.
func (s *Set) Next(text []byte, inPlace bool) (*Set, error) {
	var f file
	limits, last, err := f.decode(text)
	if err != nil {
		return nil, err
	}
	if bytes.Equal(text, s.text) { // only one of the Sources has changed
		inPlace = s.inPlace
	}
	previous := s.text
	if s.previous != nil && bytes.HasPrefix(text, s.text) {
		previous = s.previous // the same writer may have continued
	}
	var kept []string
	if inPlace && mayBeCutOff(text, previous, last) {
		if endsWithinLine(text, previous) {
			return nil, errors.New("the file seems to be cut off within its last line; if it is complete, end it with a line break")
		}
		kept = keepLimits(limits[last], s.limits[last])
	}
	next, err := f.set(s)
	if err != nil {
		return nil, err
	}
	if s.text != nil {
		if len(next.Missing) > 0 || len(kept) > 0 && !s.settings.starts(text) { // a kept limit can supply a missing value
			next.withholdGains(s)
			for id, now := range limits { // the correction may be cut off
				now.inherit(s.limits[id])
			}
		}
		next.Changes = next.ChangesSince(s)
	}
	next.text, next.previous, next.inPlace, next.limits = text, previous, inPlace, make(map[entryID]members)
	if len(kept) > 0 {
		next.Missing = append(next.Missing, fmt.Errorf("the file may be cut off, so its last entry does not get the default for %s; if the file is complete, end it with a comment",
			strings.Join(kept, " and ")))
	}
	if inPlace { // a slow writer may reach the other entries later
		maps.Copy(next.limits, s.limits)
	}
	maps.Copy(next.limits, limits)
	return next, nil
}

func (settings Settings) starts(text []byte) bool {
	_, err := settings.Parse(text)
	return err == nil
}

// entryID identifies a key, a tenant, an issuer or a role.
type entryID struct{ list, name string }

// members has the optional members of an entry, by their names.
type members map[string]*yaml.Node

func (m members) has(name string) bool { return m[name] != nil && !m[name].IsZero() }

// inherit adds the members that only before has.
func (m members) inherit(before members) {
	for name, n := range before {
		if !m.has(name) {
			m[name] = n
		}
	}
}

// decode returns the optional members of all entries, and the entry with which the file ends. last is zero
// if the file ends with tenants or an empty list.
func (f *file) decode(text []byte) (limits map[entryID]members, last entryID, err error) {
	if err := yamlfile.Decode(text, "keys", f, "issuers", "identities"); err != nil {
		return nil, last, err
	}
	lists, _ := yamlfile.Read(text)
	limits = make(map[entryID]members)
	add := func(id entryID, m members) {
		if limits[id] = m; id.list == lists[len(lists)-1].Name {
			last = id
		}
	}
	for i, e := range f.Keys {
		add(entryID{"keys", e.AccessKey}, f.Keys[i].limits())
	}
	for i, e := range f.Issuers {
		add(entryID{"issuers", e.URL}, members{"ca-file": &f.Issuers[i].CAFile, "jwks-file": &f.Issuers[i].JWKSFile})
	}
	for i, e := range f.Identities {
		add(entryID{"identities", e.Role}, f.Identities[i].limits())
	}
	return limits, last, nil
}

func lastLine(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(bytes.TrimSpace(text[bytes.LastIndexByte(text, '\n')+1:]))
}

// mayBeCutOff reports whether text has a new end, after which its last entry could continue.
func mayBeCutOff(text, previous []byte, last entryID) bool {
	_, wasLast, _ := new(file).decode(previous)
	line := lastLine(text)
	isNew := line != lastLine(previous) || last != wasLast
	return last != entryID{} && isNew && !strings.HasPrefix(line, "#") && !strings.Contains(line, "}")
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

// keepLimits restores the limits that an entry has lost since the previous file, and returns their names.
// It changes nothing if the entry has a new member, because a cut adds none.
func keepLimits(now, before members) (kept []string) {
	if !before.has("claims") { // then a role that lacks subjects admits no token
		now = maps.Clone(now)
		delete(now, "subjects")
	}
	for name := range now {
		if now.has(name) && !before.has(name) {
			return nil
		}
	}
	hasTenant, hasStreams := now.has("tenant"), before.has("tenant") || before.has("streams")
	for _, name := range slices.Sorted(maps.Keys(now)) {
		isGrant := name == "leases" || name == "roles"
		switch {
		case name == "claims" && now.has(name) && lacksClaims(now[name], before[name]):
			now[name].Kind, now[name].Tag = yaml.MappingNode, ""
			now[name].Content = slices.Concat(now[name].Content, before[name].Content[len(now[name].Content):])
		case now.has(name) || !before.has(name):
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
