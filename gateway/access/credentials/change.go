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
// fails because something was removed. It disables the keys that lack a value, and lists them in Gaps.
//
// inPlace means that the file was overwritten instead of replaced, so its writer may not have finished.
func (s *Set) Next(text []byte, inPlace bool) (*Set, error) {
	var f file
	if err := yamlfile.Decode(text, "keys", &f); err != nil {
		return nil, err
	}
	previous := s.text
	if s.previous != nil && bytes.HasPrefix(text, s.text) {
		previous = s.previous // the same writer may have continued
	}
	var kept []string
	if inPlace && len(f.Keys) > 0 && mayBeCutOff(text, previous) {
		if endsWithinLine(text, previous) {
			return nil, errors.New("the file seems to be cut off within its last line; if it is complete, end it with a line break")
		}
		last := &f.Keys[len(f.Keys)-1]
		kept = last.keepLimits(s.entries[last.AccessKey])
	}
	next, err := f.set()
	if err != nil {
		return nil, err
	}
	next.text, next.previous = text, previous
	if len(kept) > 0 {
		next.Gaps = append(next.Gaps, fmt.Errorf("the file may be cut off, so its last key does not get the default for %s; if the file is complete, end it with a comment",
			strings.Join(kept, " and ")))
	}
	if inPlace { // a slow writer may reach the other keys later
		entries := maps.Clone(s.entries)
		maps.Copy(entries, next.entries)
		next.entries = entries
	}
	return next, nil
}

func lastLine(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(bytes.TrimSpace(text[bytes.LastIndexByte(text, '\n')+1:]))
}

// mayBeCutOff reports whether text has a new end, after which its last key could continue.
func mayBeCutOff(text, previous []byte) bool {
	last := lastLine(text)
	endsWithTenants := bytes.LastIndex(text, []byte("\ntenants:")) > bytes.LastIndex(text, []byte("\nkeys:"))
	return !endsWithTenants && last != lastLine(previous) && !strings.HasPrefix(last, "#") && !strings.Contains(last, "}")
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

// keepLimits gives e the limits that it has lost since the previous file, and returns their names.
// It changes nothing if e has a new member, because a cut adds none.
func (e *entry) keepLimits(previous entry) (kept []string) {
	now, before := e.limits(), previous.limits()
	for name, n := range now {
		if !n.IsZero() && before[name].IsZero() {
			return nil
		}
	}
	hasTenant, hasStreams := !e.Tenant.IsZero(), !previous.Tenant.IsZero() || !previous.Streams.IsZero()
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
