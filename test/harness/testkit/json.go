package testkit

import (
	"fmt"
	"strings"
)

// At returns the value in decoded JSON at a path of field names, such as "raft.leader", or nil.
func At(v any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		object, _ := v.(map[string]any)
		v = object[name]
	}
	return v
}

// Text returns the string or number at a path, or "".
func Text(v any, path string) string {
	if v = At(v, path); v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

// List returns the array at a path, or nil.
func List(v any, path string) []any {
	array, _ := At(v, path).([]any)
	return array
}
