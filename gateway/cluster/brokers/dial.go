package brokers

import (
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"shardstream/internal/mtls"
	"shardstream/internal/rpc"
)

const (
	// The windows have a fixed size. gRPC's automatic windows begin at 64 KiB, so a
	// PutRecords of 10 MiB would need many round trips.
	streamWindow = 4 << 20
	connWindow   = 16 << 20

	// With these delays, the gateway reconnects within about half a second after a broker is back.
	minRedial   = 20 * time.Millisecond
	maxRedial   = 500 * time.Millisecond
	dialTimeout = 2 * time.Second
)

func dialOptions(dial mtls.DialFunc) []grpc.DialOption {
	return rpc.DialOptions(
		grpc.WithContextDialer(dial),
		grpc.WithNoProxy(),
		grpc.WithInitialWindowSize(streamWindow),
		grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MaxMessage), grpc.MaxCallSendMsgSize(rpc.MaxMessage)),
		// The gateway routes and retries itself, because only it knows which retries are safe.
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: minRedial, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxRedial},
			MinConnectTimeout: dialTimeout,
		}),
	)
}
