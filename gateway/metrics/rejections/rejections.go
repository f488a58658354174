// Package rejections notices when a gateway keeps rejecting valid requests, so that `cluster status` can say so.
// Brokers can't see a quota, the gateway's memory or its key service.
package rejections

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

const (
	// minLength is how long a series must last to be reported. It is longer than a failover, whose errors are normal.
	minLength = 15 * time.Second
	// maxPause is longer than the default --request-timeout, so the failures of a single client form one series.
	maxPause = 12 * time.Second
	// maxReported keeps a gateway's report small.
	maxReported = 16
)

// A cause has either an operation and a code, or a tenant and a quota. No client can choose these values.
type cause struct{ operation, code, tenant, quota string }

// A series consists of rejections with one cause, and without a pause of maxPause.
type series struct {
	first, last time.Time
	requests    uint64
}

func (s series) isOver() bool { return time.Since(s.last) > maxPause }

// Tracker is safe for concurrent use. Its zero value is ready, and a nil *Tracker tracks nothing.
type Tracker struct {
	mu      sync.Mutex
	current map[cause]series
}

// Failed counts a request that got an error code, unless the code blames the request.
func (t *Tracker) Failed(operation, code string) {
	switch {
	case strings.HasPrefix(operation, "console:"): // the page shows its own errors
	case code == kinesis.CodeInternalFailure, code == kinesis.CodeServiceUnavailable,
		code == kinesis.CodeProvisionedThroughputExceeded, strings.HasPrefix(code, "KMS"):
		t.count(cause{operation: operation, code: code})
	}
}

// OverQuota counts a request that a tenant's quota has rejected.
func (t *Tracker) OverQuota(tenant, quota string) { t.count(cause{tenant: tenant, quota: quota}) }

func (t *Tracker) count(c cause) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil {
		t.current = make(map[cause]series)
	}
	s := t.current[c]
	if s.isOver() {
		s = series{first: time.Now()}
	}
	s.last = time.Now()
	s.requests++
	t.current[c] = s
}

// Lasting returns the series that have lasted for minLength and still go on. If there are too many, it leaves out
// the quotas with the fewest rejections.
func (t *Tracker) Lasting() (all []*pb.Rejections) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.current, func(_ cause, s series) bool { return s.isOver() })
	for c, s := range t.current {
		if s.last.Sub(s.first) >= minLength {
			all = append(all, &pb.Rejections{
				Operation: c.operation, Code: c.code, Tenant: c.tenant, Quota: c.quota,
				Requests: s.requests, Seconds: uint32(time.Since(s.first).Seconds()),
			})
		}
	}
	// A quota's series has an empty code, so the descending order of codes puts the quotas last.
	slices.SortFunc(all, func(a, b *pb.Rejections) int {
		return cmp.Or(cmp.Compare(b.Code, a.Code), cmp.Compare(b.Requests, a.Requests))
	})
	return all[:min(len(all), maxReported)]
}
