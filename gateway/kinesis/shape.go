package kinesis

import (
	"fmt"
	"reflect"
	"regexp"
)

type kind uint8

const (
	kindString kind = iota
	kindInteger
	kindLong
	kindBoolean
	kindBlob
	kindTimestamp
	kindList
	kindMap
	kindStructure
)

// shape describes a type of the API and its constraints.
type shape struct {
	name     string
	kind     kind
	min, max *int64 // bounds on a number, or on the length of a string (characters), blob, list or map
	pattern  *pattern
	enum     []string // in the order of AWS's error texts
	elem     *shape   // the elements of a list, or the values of a map
	key      *shape   // the keys of a map
	goType   reflect.Type
	members  []member // in the order of the Go fields
	order    []int    // the order in which Validate checks members; nil means as listed
}

type member struct {
	name     string // the spelling in bodies
	path     string // the spelling in error texts
	field    int    // index of the Go field
	shape    *shape
	required bool
}

func (s *shape) lookup(name []byte) *member {
	for i := range s.members {
		if s.members[i].name == string(name) {
			return &s.members[i]
		}
	}
	return nil
}

// pattern is a regular expression that must match the whole of a value.
type pattern struct {
	text string // as error texts quote it
	re   *regexp.Regexp
}

func newPattern(text string) *pattern {
	return &pattern{text: text, re: regexp.MustCompile(`\A(?:` + text + `)\z`)}
}

func at(n int64) *int64 { return &n }

var shapesByType = func() map[reflect.Type]*shape {
	m := make(map[reflect.Type]*shape, len(structures))
	for _, s := range structures {
		m[s.goType] = s
	}
	return m
}()

// shapeOf returns the shape of a generated type. It panics for any other type.
func shapeOf(t reflect.Type) *shape {
	s := shapesByType[t]
	if s == nil {
		panic(fmt.Sprintf("kinesis: %v is not a type of the API", t))
	}
	return s
}
