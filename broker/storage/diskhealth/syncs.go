package diskhealth

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	recentSyncs = 32
	// syncMemory is the age at which a sync no longer counts as recent.
	syncMemory = 5 * time.Minute
	// FewestSyncs keeps a single slow sync of an idle node from becoming its median.
	FewestSyncs = 5
)

// SyncTimes records how long the disk takes to make a write durable.
type SyncTimes struct {
	seconds       *prometheus.HistogramVec
	journal, raft prometheus.Observer

	resetAt atomic.Int64 // Unix ns; see ResetMedian

	mu     sync.Mutex
	recent [recentSyncs]timedSync // ring buffer of the journal's syncs; protected by mu
	next   int                    // protected by mu
}

type timedSync struct {
	ended time.Time
	took  time.Duration
}

// NewSyncTimes returns an empty record of syncs.
func NewSyncTimes() *SyncTimes {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "shardstream_fsync_seconds",
		Help:    "Time that the disk takes to make a write durable, by file: journal (records) or raft (metadata).",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10},
	}, []string{"file"})
	return &SyncTimes{seconds: seconds, journal: seconds.WithLabelValues("journal"), raft: seconds.WithLabelValues("raft")}
}

// Histogram returns the metric of all syncs.
func (s *SyncTimes) Histogram() prometheus.Collector { return s.seconds }

// ObserveRaft records a sync of the metadata.
func (s *SyncTimes) ObserveRaft(took time.Duration) { s.raft.Observe(took.Seconds()) }

// ObserveJournal records a sync of the journal. It runs on the path of every put, and must not allocate.
func (s *SyncTimes) ObserveJournal(took time.Duration) {
	s.journal.Observe(took.Seconds())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[s.next] = timedSync{time.Now(), took}
	s.next = (s.next + 1) % recentSyncs
}

// Median returns the median of the journal's recent syncs, or 0 if there are too few. A pause of the
// process lengthens one sync, so a mean would blame the disk for the pause.
func (s *SyncTimes) Median() time.Duration {
	return s.median(min(syncMemory, time.Since(time.Unix(0, s.resetAt.Load()))), FewestSyncs)
}

// ResetMedian excludes the syncs so far from Median. Otherwise an idle disk would look slow for minutes after a heavy load.
func (s *SyncTimes) ResetMedian() { s.resetAt.Store(time.Now().UnixNano()) }

// MedianWithin returns the median of the journal's recent syncs that ended within a window, or 0 if there are none.
func (s *SyncTimes) MedianWithin(window time.Duration) time.Duration { return s.median(window, 1) }

func (s *SyncTimes) median(window time.Duration, fewest int) time.Duration {
	s.mu.Lock()
	recent := s.recent
	s.mu.Unlock()
	var times []time.Duration
	for _, r := range recent {
		if time.Since(r.ended) < window {
			times = append(times, r.took)
		}
	}
	if len(times) < fewest {
		return 0
	}
	slices.Sort(times)
	return max(times[len(times)/2], time.Nanosecond) // 0 means unknown
}
