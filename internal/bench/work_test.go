package bench

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// faultyQueue delivers the records of replace instead of the record with the number at.
type faultyQueue struct {
	at               int
	replace, visible []int
}

func (q *faultyQueue) Put(_ context.Context, first, n int) error {
	for i := first; i < first+n; i++ {
		if i == q.at {
			q.visible = append(q.visible, q.replace...)
		} else {
			q.visible = append(q.visible, i)
		}
	}
	return nil
}

func (q *faultyQueue) Receive(_ context.Context, limit int, _ time.Duration) ([]int, error) {
	got := q.visible[:min(limit, 7, len(q.visible))]
	q.visible = q.visible[len(got):]
	return got, nil
}

func (q *faultyQueue) NewWorker(context.Context) (Worker, error) { return q, nil }
func (q *faultyQueue) Acknowledge(context.Context) error         { return nil }
func (q *faultyQueue) Close()                                    {}

func TestMeasureChecksThatEveryRecordComesOnce(t *testing.T) {
	for want, q := range map[string]*faultyQueue{
		"<nil>":          {at: -1},
		"missing":        {at: 150},
		"3 came twice":   {at: 150, replace: []int{3}},
		"199 came twice": {at: 199, replace: []int{199, 199}}, // the last record
		"never put":      {at: 150, replace: []int{999}},
	} {
		if _, err := (Work{Workers: 1, Batch: 10, Duration: 1}).Measure(t.Context(), q); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
