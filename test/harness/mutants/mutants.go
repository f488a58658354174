// Package mutants builds the product without one of its protections, so that tests can prove that
// they detect the defect. It changes files only for the build, with the go command's -overlay flag.
package mutants

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Mutant is a variant of the code that lacks one protection.
type Mutant struct {
	Name  string
	Rule  string // the missing rule, with its invariant
	Edits []Edit
}

// Edit holds a path relative to the repository, a text that occurs exactly once in that file, and
// the replacement.
type Edit [3]string

// Overlay writes the changed files into dir, and returns the file for the go command's
// -overlay flag. It fails if an edit does not match the code any more.
func (m Mutant) Overlay(root, dir string) (file string, err error) {
	overlay := struct{ Replace map[string]string }{make(map[string]string)}
	texts := make(map[string]string)
	for _, e := range m.Edits {
		name, before, after := e[0], e[1], e[2]
		path := filepath.Join(root, name)
		text, ok := texts[path]
		if !ok {
			raw, err := os.ReadFile(path)
			if err != nil {
				return "", err
			}
			text = string(raw)
		}
		if n := strings.Count(text, before); n != 1 {
			return "", fmt.Errorf("%s: %q occurs %d times in %s, want 1: adapt the mutant to the code", m.Name, before, n, name)
		}
		texts[path] = strings.Replace(text, before, after, 1)
	}
	for path, text := range texts {
		changed := filepath.Join(dir, fmt.Sprintf("%s-%d.go", m.Name, len(overlay.Replace)))
		if err := os.WriteFile(changed, []byte(text), 0o644); err != nil {
			return "", err
		}
		overlay.Replace[path] = changed
	}
	raw, err := json.Marshal(overlay)
	if err != nil {
		return "", err
	}
	file = filepath.Join(dir, m.Name+"-overlay.json")
	return file, os.WriteFile(file, raw, 0o644)
}
