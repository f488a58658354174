package rpc

import "google.golang.org/grpc"

// These options choose the connection of a call that serves subscriptions, so that it delays no put.
var (
	// Live marks a call for subscriptions that are near the end of their shards.
	Live grpc.CallOption = liveOption{}
	// Replay marks a call that fetches a backlog, and must not delay live subscriptions.
	Replay grpc.CallOption = replayOption{}
)

type (
	liveOption   struct{ grpc.EmptyCallOption }
	replayOption struct{ grpc.EmptyCallOption }
)
