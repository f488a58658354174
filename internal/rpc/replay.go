package rpc

import "google.golang.org/grpc"

// Replay marks a Tail that fetches a part of a backlog, and must not delay live subscriptions.
var Replay grpc.CallOption = replayOption{}

type replayOption struct{ grpc.EmptyCallOption }
