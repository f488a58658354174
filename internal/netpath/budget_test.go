package netpath

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
)

// countingConn counts the bytes of its echoes.
type countingConn struct {
	grpc.ClientConnInterface
	bytes int
}

func (c *countingConn) Invoke(_ context.Context, _ string, request, _ any, _ ...grpc.CallOption) error {
	c.bytes += len(request.(*pb.Payload).Data)
	return nil
}

func TestMeasurementsShareOneBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := NewBudget()
		measure := func() (bytes int) {
			conn := new(countingConn)
			if _, err := Measure(t.Context(), conn, budget, MinEcho, MaxMeasurement); err != nil {
				t.Fatal(err)
			}
			return conn.bytes
		}
		if first := measure(); first != MaxMeasurement {
			t.Errorf("the first measurement sends %d bytes", first)
		}
		measure()
		measure()
		if later := measure(); later != MinMeasurement {
			t.Errorf("a measurement without spare bytes sends %d", later)
		}
		admitted := 0
		for budget.Admit(1) {
			admitted += MinMeasurement
		}
		if admitted != budgetBurst/2 {
			t.Errorf("the reserve admits %d bytes", admitted)
		}
		time.Sleep(time.Minute) // of the bubble's clock
		if rested := measure(); rested != MaxMeasurement {
			t.Errorf("a minute later, a measurement sends %d bytes", rested)
		}
	})
}
