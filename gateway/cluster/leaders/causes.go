package leaders

import (
	"errors"

	"shardstream/internal/rpc"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Behaviour: if a shard does not serve, the error has AWS's code, and its message names the cause. Any key
// that may use the shard can see the message, so it is a fixed text. A broker's own text is never
// passed on: it can name nodes, files, objects and other streams.

// SeeStatus ends the message of a failure that may need an operator.
const SeeStatus = " An operator can find the remedy with 'shardstream cluster status'."

// cause is the detail of an error that clients may see.
type cause string

func (c cause) Error() string { return string(c) }

const beingCreated cause = "The brokers are still creating the storage for this call. Retry the call."

// WhyOffline returns the message for a shard that is offline.
func WhyOffline(s *pb.Shard) string {
	// s.Spare is how many in-sync replicas may lack a committed record, so a new leader needs one intact replica more than that.
	sound := uint32(metadata.CountReplicas(s, metadata.IsIntactMember))
	why := "The brokers that have all its records are down."
	switch {
	case metadata.AwaitsCopy(s) || !metadata.IsFormed(s):
		why = "The recovery of the cluster is not finished."
	case sound == 0:
		why = "Each of its in-sync copies is corrupt, missing or unreadable."
	case sound <= s.Spare:
		why = "It needs two intact copies, and all but one are corrupt, missing or unreadable."
	case s.Spare > 0:
		why = "It needs two of the brokers that have its records, and fewer are up."
	}
	return "The shard is offline. " + why + SeeStatus
}

// CauseOf returns the message for err, or "" if the message of its kind says all that is known.
func CauseOf(err error) string {
	if c, ok := errors.AsType[cause](err); ok {
		return string(c)
	}
	switch {
	case isLostChunk(err):
		return "The archive has lost records of this shard. An operator must restore them, or run '" + metadata.AcceptLossCommand + "'."
	case stream.ReasonOf(err) == stream.ArchiveLoading:
		return "The records are being downloaded from the archive. Retry the call."
	case rpc.KindOf(err) == stream.Corrupt:
		return "Stored records are corrupt, or their data key is missing. The gateway's log has the details."
	}
	return ""
}

func isLostChunk(err error) bool {
	return rpc.KindOf(err) == stream.Unavailable && rpc.ReasonOf(err) == stream.ChunkLost
}

// LocateResult converts the result of a Locate call to the result of an Attempt. A lost chunk becomes
// an error, because a kind and a detail can't carry its reason.
func LocateResult(response *pb.LocateResponse, err error) (pb.ErrorKind, string, error) {
	if stream.Reason(response.GetReason()) == stream.ChunkLost {
		return pb.ErrorKind_ERROR_KIND_NONE, "", stream.WithReason(ResultError(response.Error, response.Detail), stream.ChunkLost)
	}
	return response.GetError(), response.GetDetail(), err
}
