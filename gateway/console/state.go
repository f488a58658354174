package console

import (
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// streamState says how a stream differs from one that is simply active. Its status is that of Kinesis, which has no fences.
type streamState struct {
	Label   string `json:"label"`
	Refusal string `json:"refusal,omitempty"` // why the stream takes no puts
}

// stateOf returns nil for an active stream.
func stateOf(v *metadata.Stream) *streamState {
	switch {
	case v.Status == pb.StreamStatus_STREAM_STATUS_DELETING:
		return &streamState{"Deleting", "The stream refuses puts and reads, because it is being deleted."}
	case metadata.IsRestoring(v.Stream):
		return &streamState{"Restoring", "The stream refuses puts and reads until its restore from a backup has ended."}
	case v.Status == pb.StreamStatus_STREAM_STATUS_CREATING:
		return &streamState{"Creating", "The stream refuses puts, because it is still being created."}
	case v.FencedMs != 0:
		refusal := "The stream refuses puts, because an operator fenced it at " + text.Time(v.FencedMs) + "."
		if v.ConsumersStoppedMs != 0 {
			refusal += " The fence also stops its mappings, queues and channels."
		}
		return &streamState{"Fenced", refusal}
	case v.Status == pb.StreamStatus_STREAM_STATUS_UPDATING:
		return &streamState{Label: "Updating"}
	}
	return nil
}
