package credentials

import (
	"bytes"
	"errors"
	"strings"

	"shardstream/internal/yamlfile"
)

// This file decides what takes effect when the credentials file changes while the gateway runs. A missing value is a field
// that an entry needs and lacks, which may be the sign of a typo or of a file that was cut off.

// Next parses the file that replaces the file of s. If Next fails, a gateway uses the result of Revoke. Next never
// fails because something was removed. It disables the entries that lack a value, and lists them in Missing. A lost
// restriction is a missing value too. A file with missing values gives nobody a new right.
func (s *Set) Next(text []byte) (*Set, error) {
	f, err := decodeFile(text)
	if err != nil {
		return nil, err
	}
	previous := s.text
	if s.previous != nil && bytes.HasPrefix(text, s.text) {
		previous = s.previous // the same writer may have continued
	}
	if endsWithinLine(text, previous) {
		return nil, errors.New("the file seems to be cut off within its last line; if it is complete, end it with a line break")
	}
	next, err := f.set(s)
	if err != nil {
		return nil, err
	}
	next.text, next.previous = text, previous
	if err := next.CheckRestrictions(s); err != nil {
		next.Missing = append(next.Missing, err)
	}
	next.limits = next.limitsToRemember(f, s.limits)
	next.expectsMarker = next.isComplete() || (s.expectsMarker && len(next.Missing) > 0)
	if s.text == nil {
		return next, nil
	}
	if len(next.Missing) > 0 {
		next.withholdGains(s)
	}
	next.Changes = next.ChangesSince(s)
	return next, nil
}

func decodeFile(text []byte) (*file, error) {
	f := new(file)
	return f, yamlfile.Decode(text, "keys", f, "issuers", "identities")
}

func lastLine(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(bytes.TrimSpace(text[bytes.LastIndexAny(text, "\r\n")+1:]))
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
