package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Summary describes a backup.
type Summary struct {
	Name string `json:"name"`
	Lineage
	Streams int    `json:"streams"`
	Shards  int    `json:"shards"`
	Records uint64 `json:"records"` // without the entries of ledgers
	// Deleted names the streams that the backup lacks because they were deleted while it ran.
	Deleted   []string   `json:"deleted,omitempty"`
	Omissions []Omission `json:"gaps,omitempty"`
}

func summarize(name, series string, m *metadata.View, parts []*part) Summary {
	s := Summary{Name: name, Lineage: lineageOf(series, m.Cluster)}
	for _, name := range m.StreamNames() {
		if m.StreamByName(name).Status != pb.StreamStatus_STREAM_STATUS_DELETING {
			s.Streams++
		}
	}
	for _, p := range parts {
		if !metadata.IsLedger(m.Stream(uint64(p.Shard.Stream)).Stream) {
			s.Shards++
			s.Records += p.records()
		}
		if p.Omission != "" {
			s.Omissions = append(s.Omissions, Omission{title(m, p.Shard), p.End, p.Omission})
		}
	}
	slices.SortFunc(s.Omissions, func(x, y Omission) int { return cmp.Compare(x.Shard, y.Shard) })
	return s
}

// Incomplete returns an error if the backup has omissions.
func (s Summary) Incomplete() error {
	switch len(s.Omissions) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("the backup is incomplete: it lacks %s", s.Omissions[0])
	}
	return fmt.Errorf("the backup is incomplete: it lacks records of %d shards, such as %s", len(s.Omissions), s.Omissions[0])
}

// Omission names a shard that was unreadable. The backup lacks its records from an offset on.
type Omission struct {
	Shard  string `json:"shard"`
	From   uint64 `json:"fromOffset"`
	Reason string `json:"reason"`
}

func (g Omission) String() string {
	return fmt.Sprintf("the records of %s from offset %d on (%s)", g.Shard, g.From, g.Reason)
}

// Lineage names the cluster that made a backup, and where that cluster came from.
type Lineage struct {
	Cluster string `json:"cluster"` // the series
	// Refounded is when a restore or a recovery created the cluster.
	Refounded time.Time `json:"refounded,omitzero"`
	// The other fields are set after a restore, unless an earlier release made that restore.
	FromBackup  string    `json:"restoredFromBackup,omitempty"`
	FromCluster string    `json:"restoredFromCluster,omitempty"`
	FromUntil   time.Time `json:"restoredUntil,omitzero"`
}

func lineageOf(series string, c *pb.ClusterInfo) Lineage {
	at := func(ms int64) (t time.Time) {
		if ms != 0 {
			t = time.UnixMilli(ms).UTC()
		}
		return t
	}
	from := c.GetRestoredFrom()
	return Lineage{series, at(c.GetRefoundedMs()), from.GetName(), from.GetSeries(), at(from.GetUntilMs())}
}

func (l Lineage) String() string {
	s := l.Cluster
	if clusterOf(s) != s {
		s += ", which has diverged from a copy of itself"
	}
	switch {
	case l.FromBackup != "":
		s += fmt.Sprintf(", restored from backup %s of cluster %s", l.FromBackup, l.FromCluster)
	case !l.Refounded.IsZero():
		s += ", restored or recovered at " + l.Refounded.Format(time.RFC3339)
	}
	if !l.FromUntil.IsZero() {
		s += " up to " + l.FromUntil.Format(time.RFC3339Nano)
	}
	return s
}
