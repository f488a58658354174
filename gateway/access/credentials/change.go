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
	// previous is the text against which a cut-off line is recognised. If the new text only extends the current one, a slow
	// writer may still be rewriting the file. The current text is then itself a fragment, so the text before it counts.
	previous := s.text
	if s.previous != nil && bytes.HasPrefix(text, s.text) {
		previous = s.previous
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
	// A file with missing values does not end the expectation, because the marker may be among what it has lost.
	next.expectsMarker = next.isComplete() || (s.expectsMarker && len(next.Missing) > 0)
	// The first file has no predecessor to compare with.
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

// endsWithinLine reports whether text seems to be cut off within a value: it lacks a final line break, and its last line is only
// the beginning of a line of the previous file. Such a text can be valid and mean something else. For example, "- orders-test"
// cut to "- orders" names another stream.
//
// A last line that the previous file has too, in full or up to a space, is accepted. So is a line that ends with a colon,
// because a field without a value grants nothing.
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
