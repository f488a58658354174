package awsconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"shardstream/internal/lazy"
)

// ErrNoSection means that the config file lacks a section, and that no unreadable line can be the section's header.
var ErrNoSection = errors.New("no section")

var (
	headerLine  = lazy.Regexp(`^\[([^#;\[\]]*)\]\s*([#;][^\r]*)?$`)
	settingLine = lazy.Regexp(`^([\w.-]+)[\s\pZ]*[=:]\s*(.*)$`)
)

// SettingNames returns the names of the top-level settings in a section of AWS's config file, such as "profile prod".
//
// It fails unless the SDK reads the section as it was written. The SDK silently skips a file or a line that it can't read,
// so a damaged header hides its section, and adds its settings to the section above.
func SettingNames(header string) ([]string, error) {
	path, _ := Files()
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := section{header: header}
	for i, line := range strings.Split(string(content), "\n") {
		if err := s.read(i+1, line); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", path, i+1, err)
		}
	}
	switch {
	case s.isFound:
		return s.names, nil
	case s.suspectLine > 0:
		return nil, fmt.Errorf("%s has no section [%s]: check line %d, and save the file as UTF-8 without a byte order mark", path, header, s.suspectLine)
	}
	return nil, fmt.Errorf("%s has %w [%s]", path, ErrNoSection, header)
}

// A section collects the settings under one header from all lines of a file.
type section struct {
	header      string
	names       []string
	isFound     bool
	suspectLine int // the first line of other sections that may be a damaged form of the header, or 0

	isCurrent bool // the last header was this section's
	isInBlock bool // the last top-level setting had no value, so indented settings belong to it
}

// read processes one line of the file. An unreadable line is an error within the wanted section. Elsewhere it is only suspect,
// because it may be that section's corrupt header.
func (s *section) read(number int, line string) error {
	text := strings.TrimSpace(line)
	header, setting := headerLine().FindStringSubmatch(text), settingLine().FindStringSubmatch(text)
	isIndented := strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
	isSuspect := false
	switch {
	case text == "" || text[0] == '#' || text[0] == ';':
	case header != nil:
		isSuspect = s.readHeader(strings.Join(strings.Fields(header[1]), " "))
	case !s.isCurrent:
		isSuspect = setting == nil
	case setting == nil && isIndented && !s.isInBlock && !strings.ContainsAny(text, "[]"): // continues a value
	case setting == nil:
		return errors.New("want NAME = VALUE or [SECTION], without invisible characters such as a byte order mark")
	case !isIndented || !s.isInBlock:
		name := strings.ToLower(setting[1])
		// These settings decide which server gets the requests, so they must not be ambiguous. A second one can belong to another
		// section, whose header the SDK has skipped.
		setsAddress := name == "endpoint_url" || name == "services" || name == "kinesis" || name == "shardstream"
		if setsAddress && slices.Contains(s.names, name) {
			return fmt.Errorf("[%s] sets %s twice", s.header, name)
		}
		s.names = append(s.names, name)
		s.isInBlock = setting[2] == ""
	}
	if isSuspect && s.suspectLine == 0 {
		s.suspectLine = number
	}
	return nil
}

// readHeader starts the next section. It reports whether the header differs from the wanted one only in case or in its type.
func (s *section) readHeader(header string) (isSimilar bool) {
	s.isCurrent = header == s.header || (header == "default" && s.header == "profile default")
	s.isInBlock = false
	s.isFound = s.isFound || s.isCurrent
	_, name, _ := strings.Cut(s.header, " ")
	return strings.EqualFold(header, s.header) || strings.EqualFold(header, name)
}
