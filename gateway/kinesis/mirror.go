package kinesis

// A mirror is a read-only stream that copies a stream at another site, its source. It sends its id in MirrorHeader with its calls
// to the source. If a wrong endpoint leads such a call to the mirror itself, the gateway refuses it with CodeOwnMirror. Other
// streams add SourceFacts to DescribeStreamSummary.
const MirrorHeader, CodeOwnMirror = "X-Shardstream-Mirror", "OwnMirrorException"

// SourceFacts is an extra field of a JSON response to DescribeStreamSummary. Only a mirror gets it.
type SourceFacts struct {
	IsMirror       bool
	IsFenced       bool // the stream takes no puts, because another site may have taken it over
	HasShardLimits bool // a broker enforces AWS's limits
	AnswersIdle    bool // the gateway knows IdleHeader
}

// IdleHeader turns a GetRecords into a question about many iterators of its stream, so that a mirror need not poll each idle shard.
// The request's body then also has the field of IdleQuestion, and the response is an IdleAnswer. Both are JSON.
const IdleHeader = "X-Shardstream-Idle"

// MaxIdleIterators limits an IdleQuestion.
const MaxIdleIterators = 1000

// IdleQuestion asks for which iterators GetRecords would return an empty page that is not behind.
type IdleQuestion struct{ ShardstreamIterators []string }

// IdleAnswer has an element for each iterator, which is true if the iterator is idle. false means that the mirror must call
// GetRecords: there may be records, or the iterator is so old that it needs to be renewed.
type IdleAnswer struct{ ShardstreamIdle []bool }
