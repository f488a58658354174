package rpc

import (
	"strconv"
	"strings"

	"google.golang.org/grpc/status"

	"shardstream/stream"
)

// reasonKey is the key of a stream.Reason in the metadata of a status's ErrorInfo. Older releases ignore it.
const reasonKey = "reason"

// ReasonOf returns the reason of an error of this process or of a broker of any release, or 0.
func ReasonOf(err error) stream.Reason {
	if err == nil {
		return 0
	}
	if reason := stream.ReasonOf(err); reason != 0 {
		return reason
	}
	if reason := reasonIn(status.Convert(err)); reason != 0 {
		return reason
	}
	return reasonFromOlderPeer(err.Error())
}

// reasonIn returns the reason that ToStatus has put into a status, or 0.
func reasonIn(s *status.Status) stream.Reason {
	number, err := strconv.ParseUint(errorInfoIn(s).GetMetadata()[reasonKey], 10, 32)
	if err != nil {
		return 0
	}
	return stream.Reason(number)
}

// reasonFromOlderPeer recognises the errors of releases 1.0.0 and 1.1.0, which send no reason. Those releases
// also look for these phrases, so a broker's errors must keep them while it can have such peers.
func reasonFromOlderPeer(text string) stream.Reason {
	switch {
	case strings.Contains(text, "shardstream archive give-up"):
		return stream.ChunkLost
	case strings.Contains(text, "this broker is starting"):
		return stream.BrokerStarting
	}
	return 0
}
