package deliveryroles

import (
	"context"
	"slices"
	"strings"
)

// SourceStreams returns the sorted names of the source's streams that a role may mirror. It calls ListStreams only
// if the role has a pattern with *. A literal name is in the result even if the source lacks that stream.
func (s *Set) SourceStreams(ctx context.Context, roleARN string) ([]string, error) {
	r := s.roles[roleARN]
	if r == nil || r.sources.server == nil {
		_, err := s.Source(roleARN, "") // it explains both cases
		return nil, err
	}
	patterns := r.sources.streams
	names := slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool { return strings.Contains(pattern, "*") })
	if len(names) < len(patterns) {
		listed, err := r.sources.server.StreamNames(ctx)
		if err != nil {
			return nil, err
		}
		for _, name := range listed {
			if _, err := s.Source(roleARN, name); err == nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
