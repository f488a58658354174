package stream

// HoursPerYear is the length of a year in a retention period. It has no leap days.
const HoursPerYear = 365 * 24

// DefaultRetentionHours is the retention period of a new stream.
const DefaultRetentionHours = 24

// RetentionRange is a range of retention periods, in hours. It includes both ends.
type RetentionRange struct{ Min, Max int64 }

var (
	// Retentions are the periods that a stream can have.
	Retentions = RetentionRange{1, 100 * HoursPerYear}
	// AWSRetentions are the periods that AWS's operations accept.
	AWSRetentions = RetentionRange{24, HoursPerYear}
)

// Contains reports whether a period is in the range.
func (r RetentionRange) Contains(hours int64) bool { return r.Min <= hours && hours <= r.Max }
