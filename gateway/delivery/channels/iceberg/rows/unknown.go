package rows

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// These limits bound the memory for the names of fields that the schema lacks.
const (
	maxUnknownOfRow = 64
	maxTallied      = 256
	maxNameBytes    = 100
)

// unknownField is a field of a record that the schema lacks.
type unknownField struct {
	parent string // the path of its Struct
	name   []byte
}

func (c *Converter) noteUnknown(parent *node, name []byte) {
	c.unknownCount++
	if len(c.unknown) < maxUnknownOfRow {
		c.unknown = append(c.unknown, unknownField{parent.Path, name[:min(len(name), maxNameBytes)]})
	}
}

// UnknownFields tallies the fields that records have and the schema lacks. The zero value is empty.
//
// It is a Misra-Gries summary: it has a bounded size, and any number of rare names can't displace a frequent one.
type UnknownFields struct {
	Count  uint64 // of all values, also of those whose names the summary lacks
	counts map[unknownName]*int
}

type unknownName struct{ parent, name string }

// Add counts the unknown fields of a row's record.
func (u *UnknownFields) Add(r Row) {
	u.Count += r.unknownCount
	for _, f := range r.unknown {
		if count := u.counts[unknownName{f.parent, string(f.name)}]; count != nil {
			*count++
			continue
		}
		if u.counts == nil {
			u.counts = make(map[unknownName]*int)
		}
		if len(u.counts) == maxTallied {
			maps.DeleteFunc(u.counts, func(_ unknownName, count *int) bool {
				*count--
				return *count == 0
			})
		}
		if len(u.counts) < maxTallied {
			u.counts[unknownName{f.parent, string(f.name)}] = new(1)
		}
	}
}

// Names returns the paths of the tallied fields, the most frequent first.
func (u *UnknownFields) Names() (paths []string) {
	names := slices.SortedFunc(maps.Keys(u.counts), func(a, b unknownName) int {
		return cmp.Or(cmp.Compare(*u.counts[b], *u.counts[a]), cmp.Compare(a.parent, b.parent), cmp.Compare(a.name, b.name))
	})
	for _, n := range names {
		path := n.name
		if n.parent != "" {
			path = n.parent + "." + n.name
		}
		paths = append(paths, strings.ToValidUTF8(path[:min(len(path), 2*maxNameBytes)], ""))
	}
	return paths
}
