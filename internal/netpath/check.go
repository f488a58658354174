package netpath

import (
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/grpc"
)

const (
	// fullPacket is enough bytes to fill a packet, even with jumbo frames.
	fullPacket = 9 << 10
	// fullPacketTimeout lets a path of 64 kbit/s pass a Check.
	fullPacketTimeout = 2500 * time.Millisecond
)

// Ping returns an error unless the broker responds to a small message.
func Ping(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	_, err := echo(ctx, conn, nil)
	return err
}

// Check returns an error unless the path carries full-sized packets in both directions, as records need. An MTU black hole
// passes a Ping, and looks merely slow to Measure.
func Check(ctx context.Context, conn grpc.ClientConnInterface) error {
	if err := Ping(ctx, conn); err != nil {
		return err
	}
	data := make([]byte, fullPacket)
	rand.Read(data) // a link may compress
	ctx, cancel := context.WithTimeout(ctx, fullPacketTimeout)
	defer cancel()
	_, err := echo(ctx, conn, data)
	return err
}
