package kinesis

// A mirror sends its id in MirrorHeader (gateway/delivery/mirrors/DESIGN.md). The stream of that mirror refuses the call with
// CodeOwnMirror, and other streams add SourceFacts to DescribeStreamSummary.
const MirrorHeader, CodeOwnMirror = "X-Shardstream-Mirror", "OwnMirrorException"

// SourceFacts is an extra field of a JSON response to DescribeStreamSummary. Only a mirror gets it.
type SourceFacts struct {
	IsMirror       bool
	IsFenced       bool
	HasShardLimits bool // a broker enforces AWS's limits
}
