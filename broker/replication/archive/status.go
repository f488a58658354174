package archive

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Status returns nil if neither the node nor the cluster uses an archive.
func (a *Archive) Status() *pb.ArchiveStatus {
	doubt := a.doubt.Load()
	s := &pb.ArchiveStatus{Location: a.cfg.Location, Shared: doubt == nil, ReadProblem: a.readProblem()}
	if f := a.roundFailure.Load(); f != nil {
		s.Problem = f.err.Error()
	} else if f := a.rival.Load(); f != nil && time.Since(f.at) < rivalMemory {
		s.Problem = f.err.Error()
	} else if s.ReadProblem != "" {
		s.Problem = s.ReadProblem
	} else if f := a.sweepFailure.Load(); f != nil {
		s.Problem = f.err.Error()
	} else if a.cfg.Bucket == nil {
		return nil
	}
	if due := a.dueMs.Load(); due != 0 {
		s.BehindMs = max(0, a.control.Clock.ArrivalMs()-due)
	}
	if doubt != nil && isPostponed(doubt.err) && s.BehindMs > 0 {
		s.Waiting = doubt.err.Error()
	}
	repeated, _ := a.cache.repeats.counts()
	s.RepeatedDownloads = uint32(repeated)
	if waited, shard := a.waits.longest(); waited > 0 {
		s.ReaderWaitMs, s.ReaderWaitShard = waited.Milliseconds(), a.title(shard)
	}
	if others := a.others.Load(); others != nil {
		s.OtherClusters = *others
	}
	return s
}

// failedRead is the error in Archive.readFailure.
type failedRead struct {
	error
	shard      stream.ShardID
	recoveries int // of the shard, at the time of the read
}

func (f failedRead) Unwrap() error { return f.error }

// readProblem returns why a recent read has failed, or "". The problem ends when an operator gives up
// records of the shard.
func (a *Archive) readProblem() string {
	f := a.readFailure.Load()
	if f == nil || time.Since(f.at) >= failureMemory {
		return ""
	}
	if read := f.err.(failedRead); len(a.shardOf(read.shard).GetRecoveries()) != read.recoveries {
		a.readFailure.CompareAndSwap(f, nil)
		return ""
	}
	return f.err.Error()
}

func (a *Archive) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(a, ch) }

func (a *Archive) Collect(ch chan<- prometheus.Metric) {
	status, failing := a.Status(), 0.0
	if status.GetProblem() != "" {
		failing = 1
	}
	unreadable := 0.0
	if status.GetReadProblem() != "" {
		unreadable = 1
	}
	_, repeated := a.cache.repeats.counts()
	for _, m := range []struct {
		name, help string
		kind       prometheus.ValueType
		value      float64
	}{
		{"shardstream_archive_failing", "1 while this node can't write, read or delete archived records. `shardstream cluster status` shows why.", prometheus.GaugeValue, failing},
		{"shardstream_archive_reads_failing", "1 if a consumer's read of archived records has failed at this node in the last minute.", prometheus.GaugeValue, unreadable},
		{"shardstream_archive_behind_seconds", "How long the upload of this node's oldest record is overdue. Such records stay on the disks.", prometheus.GaugeValue, float64(status.GetBehindMs()) / 1000},
		{"shardstream_archive_uploaded_bytes_total", "Bytes of chunks that this node has stored in the archive.", prometheus.CounterValue, float64(a.uploaded.Load())},
		{"shardstream_archive_downloaded_bytes_total", "Bytes of chunks that this node has loaded for readers.", prometheus.CounterValue, float64(a.downloaded.Load())},
		{"shardstream_archive_deleted_chunks_total", "Chunks that this node has deleted, because they had expired or their stream was deleted.", prometheus.CounterValue, float64(a.deleted.Load())},
		{"shardstream_archive_cache_bytes", "Bytes of memory for readers of the archive.", prometheus.GaugeValue, float64(a.cache.expire())},
		{"shardstream_archive_disk_cache_bytes", "Bytes of temporary files for readers of the archive. They count as free disk space.", prometheus.GaugeValue, float64(a.cfg.DiskCache.Bytes())},
		{"shardstream_archive_repeated_downloads_total", "Chunks that this node has downloaded again, because its caches had no room to keep them for their readers.", prometheus.CounterValue, float64(repeated)},
		{"shardstream_archive_reader_wait_seconds", "The longest time for which a shard's readers have now been waiting for a download.", prometheus.GaugeValue, float64(status.GetReaderWaitMs()) / 1000},
	} {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(m.name, m.help, nil, nil), m.kind, m.value)
	}
}
