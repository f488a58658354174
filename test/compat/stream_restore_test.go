package compat

import (
	"slices"
	"testing"
)

// restoreStream leaves a restored copy of the stream again with records of its own, and retention periods at both sides of AWS's
// range. The copy has one shard, so that the checkpoints of the stream jobs can't fit it.
func (w *work) restoreStream(t *testing.T, s *installation) {
	t.Helper()
	location := s.Path("stream-backups")
	backup := []string{"backup", location}
	if slices.Contains(s.OperatorEnv, "SHARDSTREAM_CERTS="+s.Path("certs", "operator")) {
		backup = append(backup, "--certs", s.Path("certs", "backup"))
	}
	s.run(t, backup...)
	s.run(t, append(backup, "--forget")...)
	s.run(t, "stream", "restore", "again", "--from", location, "--as", "restored")
	s.awaitActive(t, "StreamDescriptionSummary.StreamStatus", kinesis+"DescribeStreamSummary", m{"StreamName": "restored"})
	w.written["restored"] = slices.Clone(w.written["again"])
	w.put(t, s, "restored")
	s.run(t, "stream", "retention", "restored", "10y")
	s.run(t, "stream", "retention", "again", "2h", "--yes")
}
