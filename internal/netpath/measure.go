// Package netpath measures the network path to a broker, and tunnels a connection through one.
//
// An echo is a call in which the broker sends the request's bytes back.
package netpath

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "shardstream/proto/shardstream/v1"
)

const (
	// MinEcho and MaxEcho bound the bytes of one echo.
	MinEcho = 64 << 10
	MaxEcho = 2 << 20
	// minEchoes is the number of echoes that every measurement makes, and is enough to show throughput. Packet loss stalls only a
	// few echoes, so it takes many more to show, and those are made only while the budget has bytes to spare.
	minEchoes = 4
	// MinMeasurement and MaxMeasurement bound the bytes of all echoes. A measurement also ends after maxEchoing.
	MinMeasurement = minEchoes * MinEcho
	MaxMeasurement = minEchoes * MaxEcho
	maxEchoing     = time.Second
	// connectTimeout outlasts one lost SYN.
	connectTimeout = 1500 * time.Millisecond
	// MaxDuration is the longest time that Measure takes.
	MaxDuration = connectTimeout + maxEchoing

	// slowFactor and slowMargin define "far slower".
	slowFactor = 4
	slowMargin = 5 * time.Millisecond
)

// Measure times echoes of some size: a few, and then more while the budget has bytes to spare, up to mostBytes in total. It
// fails if the broker does not respond at all.
func Measure(ctx context.Context, conn grpc.ClientConnInterface, budget *Budget, echoBytes int64, mostBytes int) (*pb.PathTimes, error) {
	if err := Ping(ctx, conn); err != nil {
		return nil, err
	}
	data := make([]byte, min(max(echoBytes, MinEcho), MaxEcho))
	rand.Read(data) // a link may compress
	echoing, cancel := context.WithTimeout(ctx, maxEchoing)
	defer cancel()
	empty, _ := echo(echoing, conn, nil) // the next echo gets the error too
	var times []time.Duration
	total := empty
	for n := range max(mostBytes/len(data), minEchoes) {
		if n >= minEchoes && !budget.spendSpare(len(data)) {
			break
		}
		took, err := echo(echoing, conn, data)
		times, total = append(times, took), total+took
		if status.Code(err) == codes.DeadlineExceeded { // the time so far is a lower bound
			break
		} else if err != nil {
			return nil, err
		}
	}
	slices.Sort(times)
	median := times[len(times)/2]
	// The empty echo gives the path's latency, and the rest of the median is the transfer. But the empty echo may have waited in
	// a queue, so at most half of the median is subtracted.
	transfer := max(median-empty, median/2, time.Microsecond)
	result := &pb.PathTimes{MeanNs: int64(total) / int64(len(times)), SlowestNs: int64(max(empty, slices.Max(times)))}
	// A single echo has timed out, and shows no throughput. Each echo carries the data in both directions.
	if len(times) > 1 {
		result.BytesPerSecond = float64(2*len(data)) / transfer.Seconds()
	}
	return result, ctx.Err()
}

func echo(ctx context.Context, conn grpc.ClientConnInterface, data []byte) (time.Duration, error) {
	began := time.Now()
	_, err := pb.NewProbesClient(conn).Echo(ctx, &pb.Payload{Data: data})
	return time.Since(began), err
}

// IsFarSlower reports whether a time is far above that of a comparable path. excused is what distance or a busy CPU can add
// to one round trip.
func IsFarSlower(took, other, excused time.Duration) bool {
	return took > slowFactor*(other+excused)+slowMargin
}
