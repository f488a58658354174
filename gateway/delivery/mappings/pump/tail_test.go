package pump

import (
	"context"
	"fmt"
	"testing"
	"time"

	"shardstream/gateway/delivery/outcall/function"
	pb "shardstream/proto/shardstream/v1"
)

func (w *world) putNumbers(from, to int) {
	for n := from; n <= to; n++ {
		w.put(0, fmt.Sprint(n))
	}
}

func TestRestOfAnEventNeedsNoRead(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.BatchSize = 2 }, nil, func(w *world) {
		w.run(5*time.Second, func() {
			w.reads = 0
			w.putNumbers(1, 3)
		})
		w.after(tipLifeMs*time.Millisecond, func() {
			if w.expectCalls("1 2|3"); w.reads > 0 {
				t.Errorf("the shard has made %d Read calls", w.reads)
			}
		})
	})
}

func TestSlowFunctionGetsFullBatches(t *testing.T) {
	scenario(t, func(s *pb.MappingSettings) { s.BatchSize = 2 }, nil, func(w *world) {
		w.Do(func() {
			w.start(func(c *Config) {
				find := c.Function
				c.Function = func(name string) *function.Function {
					f := find(name)
					invoke := f.Invoke
					f.Invoke = func(ctx context.Context, call function.Call) function.Result {
						time.Sleep(time.Second)
						return invoke(ctx, call)
					}
					return f
				}
			})
		})
		w.after(5*time.Second, func() { w.putNumbers(1, 3) })
		w.after(time.Second/2, func() { w.putNumbers(4, 5) })
		w.after(5*time.Second, func() { w.expectCalls("1 2|3 4|5") })
	})
}
