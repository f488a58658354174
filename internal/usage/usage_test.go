package usage

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "shardstream/proto/shardstream/v1"
)

func written(rows []*pb.UsageRow) (sum uint64) {
	for _, r := range rows {
		sum += r.WrittenBytes
	}
	return sum
}

func TestTotalsCountEachReportOfTheirPeriodOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		totals := NewTotals()
		time.Sleep(time.Minute)
		add := func(gateway string, number uint64, age time.Duration, bytes uint64) {
			rows := []*pb.UsageRow{{Stream: "orders", WrittenBytes: bytes}}
			totals.Add(&pb.UsageReport{Gateway: gateway, Number: number, AgeMs: age.Milliseconds(), Rows: rows}, nil)
		}
		add("a", 1, time.Hour, 1000) // from before the broker's start
		add("a", 2, time.Second, 1)
		add("a", 2, time.Second, 1)
		add("b", 2, time.Second, 10)
		add("a", 3, time.Second, 100)
		add("a", 2, time.Second, 1) // a delayed attempt
		if got := totals.Read(); written(got.Rows) != 111 || got.PeriodMs != 60_000 {
			t.Errorf("got %v, want 111 bytes in a minute", got)
		}
	})
}

func TestDeletedStreamsKeepTheirBytesInBoundedMemory(t *testing.T) {
	var table Table
	table.Add(Key{Tenant: "ads", Stream: "kept"}, Bytes{Written: 7})
	for i := range 100_000 {
		table.Add(Key{Tenant: "ads", Stream: fmt.Sprint("test-", i)}, Bytes{Written: 1})
		table.Compact(func(stream string) bool { return stream == "kept" })
	}
	rows := table.Rows()
	if len(rows) > minCompacted || written(rows) != 100_007 || table.rows[Key{Tenant: "ads", Stream: "kept"}].Written != 7 {
		t.Errorf("%d rows have %d bytes", len(rows), written(rows))
	}
}
