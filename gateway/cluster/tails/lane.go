package tails

import (
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/rpc"
)

// A lane is a class of Tails streams to a broker. A stream sends one message at a time, so events of different sizes and
// urgency need different streams.
type lane int

const (
	liveLane   lane = iota // live readers with small events
	bulkLane               // live readers with large events; HTTP/2 interleaves its frames with those of liveLane
	replayLane             // readers that are far behind; it has its own connection
)

const (
	// bulkEventBytes is the size above which an event moves its reader to bulkLane.
	bulkEventBytes = liveBytes / 2
	// bulkPeriod is how long a reader stays there after its last large event, because each move costs a round trip.
	bulkPeriod = 15 * time.Second
)

// connection returns the option that chooses the connection for the lane's calls.
func (l lane) connection() grpc.CallOption {
	if l == replayLane {
		return rpc.Replay
	}
	return rpc.Live
}
