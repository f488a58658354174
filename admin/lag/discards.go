package lag

import (
	"strings"

	words "shardstream/internal/text"
)

// Discards counts what a stream would lose if a mirror replaced it.
type Discards struct {
	Shards      []ShardDiscards `json:"shards"` // those that would lose records
	DeadLetters uint64          `json:"deadLetters"`
}

// ShardDiscards counts the records of a shard that the mirror's source lacks.
type ShardDiscards struct {
	Shard         string `json:"shard"`
	Diverged      uint64 `json:"diverged"`                // after the last record that both have
	FirstDiverged string `json:"firstDiverged,omitempty"` // a sequence number
	Older         uint64 `json:"older"`                   // before the source's oldest record
}

// Total returns the number of records and dead letters.
func (d *Discards) Total() uint64 {
	diverged, older := d.records()
	return diverged + older + d.DeadLetters
}

func (d *Discards) records() (diverged, older uint64) {
	for _, s := range d.Shards {
		diverged += s.Diverged
		older += s.Older
	}
	return diverged, older
}

// String lists the counts that are not 0.
func (d *Discards) String() string {
	var parts []string
	diverged, older := d.records()
	if diverged > 0 {
		parts = append(parts, words.Plural(diverged, "record")+" that the source never got")
	}
	if older > 0 {
		parts = append(parts, words.Plural(older, "record")+" from before the source's oldest one")
	}
	if d.DeadLetters > 0 {
		parts = append(parts, words.Plural(d.DeadLetters, "dead letter")+" of its queues")
	}
	return strings.Join(parts, " and ")
}
