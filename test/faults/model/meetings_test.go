package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// meetings counts how often features have worked on the records that a mirror has copied.
type meetings map[meeting]int

type meeting struct {
	feature string
	stage   stage
	shifted bool // the mirror has skipped records, so its offsets differ from the counters in its sequence numbers
}

// meet counts a meeting if one of the values on which a feature has worked comes from the stream's source.
func (w *world) meet(feature string, s *stream, values ...string) {
	if s.origin != nil && slices.ContainsFunc(values, func(v string) bool { return strings.Contains(v, sourceMark) }) {
		w.met[meeting{feature, s.stage, s.origin.skipped > 0}]++
	}
}

func (all meetings) String() string {
	if len(all) == 0 {
		return ""
	}
	features := set{}
	for m := range all {
		features[m.feature] = true
	}
	text := "\nmeetings with mirrors that are copying, broken and promoted (of these, with shifted offsets):"
	for _, feature := range slices.Sorted(maps.Keys(features)) {
		text += "\n"
		for _, stage := range []stage{copying, broken, promoted} {
			shifted := all[meeting{feature, stage, true}]
			text += fmt.Sprintf("%6d %-6s", all[meeting{feature, stage, false}]+shifted, fmt.Sprintf("(%d)", shifted))
		}
		text += feature
	}
	return text
}
