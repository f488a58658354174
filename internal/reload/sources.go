package reload

import (
	"errors"
	"os"

	"shardstream/internal/values"
)

// Sources records the files that a parser has read, by their paths.
type Sources map[string]source

type source struct{ text, failure string }

var errNotRegular = errors.New("it is not a regular file")

// Read returns a file's content as UTF-8, and records the result.
func (s Sources) Read(path string) (string, error) {
	text, err := readRegular(path)
	if err != nil {
		s[path] = source{failure: err.Error()}
		return "", err
	}
	s[path] = source{text: string(values.TextOf(text))}
	return s[path].text, nil
}

func (s Sources) reread() Sources {
	now := make(Sources, len(s))
	for path := range s {
		_, _ = now.Read(path) // the record has the error
	}
	return now
}

// readRegular refuses pipes and devices, whose read may never end.
func readRegular(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errNotRegular
	}
	return os.ReadFile(path)
}
