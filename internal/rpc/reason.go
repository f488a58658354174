package rpc

import (
	"strconv"

	"google.golang.org/grpc/status"

	"shardstream/stream"
)

// reasonKey is the key of a stream.Reason in the metadata of a status's ErrorInfo.
const reasonKey = "reason"

// ReasonOf returns the reason of an error of this process or of a broker, or 0.
func ReasonOf(err error) stream.Reason {
	if err == nil {
		return 0
	}
	if reason := stream.ReasonOf(err); reason != 0 {
		return reason
	}
	return reasonIn(status.Convert(err))
}

// reasonIn returns the reason that ToStatus has put into a status, or 0.
func reasonIn(s *status.Status) stream.Reason {
	number, err := strconv.ParseUint(errorInfoIn(s).GetMetadata()[reasonKey], 10, 32)
	if err != nil {
		return 0
	}
	return stream.Reason(number)
}
