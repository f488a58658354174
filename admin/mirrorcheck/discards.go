package mirrorcheck

import (
	"cmp"
	"slices"
	"strings"

	"shardstream/internal/loss"
	words "shardstream/internal/text"
)

// Discards counts what a stream would lose if a mirror replaced it.
type Discards struct {
	Shards      []ShardDiscards `json:"shards"` // those that would lose records
	DeadLetters uint64          `json:"deadLetters"`
	// GapsUnknown is set if the source can't tell whether its copy has gaps. The counts then omit the records in gaps.
	GapsUnknown bool `json:"gapsUnknown"`
	// FencedMs identifies the fence under which the shards' ranges are valid. It is 0 unless the caller has asked for them.
	FencedMs int64 `json:"fencedMs,omitempty"`
	// LowerLimit means that the mirror would inherit a size limit below that of its source.
	LowerLimit bool     `json:"lowerLimit,omitempty"`
	Relation   Relation `json:"relation,omitempty"`
}

// Relation says how a stream relates to the source of the mirror that would replace it.
type Relation string

// These are the values of a Relation.
const (
	SourcePromotedLast Relation = "sourcePromotedLast" // as in a failback
	LocalPromotedLast  Relation = "localPromotedLast"  // the failover is abandoned, or this is the wrong site
	Unrelated          Relation = "unrelated"          // neither stream began as a copy of the other
)

// ShardDiscards counts the records of a shard that the mirror's source lacks.
type ShardDiscards struct {
	Shard         string `json:"shard"`
	Diverged      uint64 `json:"diverged"`                // after the last record that both have
	FirstDiverged string `json:"firstDiverged,omitempty"` // a sequence number
	Older         uint64 `json:"older"`                   // before the source's oldest record
	InGaps        uint64 `json:"inGaps"`                  // between records that both have
	GapsUnknown   bool   `json:"-"`
	SharedEnd     uint64 `json:"-"` // the offset at which the diverged records begin

	// MaybeCopied means that Diverged may include records that the source had copied, and has deleted since.
	MaybeCopied bool `json:"maybeCopied,omitempty"`

	Ranges []RecordRange `json:"ranges,omitempty"` // of all these records, in order
}

// RecordRange is a run of consecutive records of a shard.
type RecordRange struct {
	First   string `json:"first"`          // a sequence number
	Last    string `json:"last,omitempty"` // empty if an operator has given up the last record
	Records uint64 `json:"records"`
	Older   bool   `json:"older,omitempty"` // see ShardDiscards
}

// Losses returns how the replacement of a stream differs from that of an ordinary failback. It omits the counted records.
func (d *Discards) Losses(stream string) (losses []loss.Loss) {
	doubt := func(name, why string) {
		losses = append(losses, loss.Named(name, "%s. The replacement removes %s. "+
			"If your clients use this site, run 'shardstream stream unfence %s' instead, and replace the stream at the other site",
			why, cmp.Or(d.String(), "no record that the source lacks"), stream))
	}
	switch d.Relation {
	case SourcePromotedLast:
	case LocalPromotedLast:
		doubt(LossFailover, "this site was promoted later than the source, so replace it only to abandon that failover")
	default:
		doubt(LossUnrelated, "the source was not promoted from a mirror of this stream, and only has the same name")
	}
	if d.LowerLimit {
		losses = append(losses, loss.Named(LossLimit, "the mirror inherits a size limit below that of the source, which can delete "+
			"copied records. Raise the limit first, or add --with-settings"))
	}
	if d.GapsUnknown {
		losses = append(losses, loss.Named(loss.Unchecked, "the source does not report whether its copy has gaps, so the records in gaps "+
			"are neither counted nor saved"))
	}
	return OfStream(stream, losses)
}

// MaybeCopied reports whether the source may once have had some of the diverged records.
func (d *Discards) MaybeCopied() bool {
	return slices.ContainsFunc(d.Shards, func(s ShardDiscards) bool { return s.MaybeCopied })
}

// NeverCopied returns the number of records that have diverged or lie in gaps.
func (d *Discards) NeverCopied() uint64 {
	diverged, _, inGaps := d.records()
	return diverged + inGaps
}

// Older returns the number of records before the source's oldest ones.
func (d *Discards) Older() uint64 {
	_, older, _ := d.records()
	return older
}

// Total returns the number of records and dead letters.
func (d *Discards) Total() uint64 {
	diverged, older, inGaps := d.records()
	return diverged + older + inGaps + d.DeadLetters
}

func (d *Discards) records() (diverged, older, inGaps uint64) {
	for _, s := range d.Shards {
		diverged += s.Diverged
		older += s.Older
		inGaps += s.InGaps
	}
	return diverged, older, inGaps
}

// String lists the counts that are not 0.
func (d *Discards) String() string {
	var parts []string
	diverged, older, inGaps := d.records()
	if diverged > 0 {
		parts = append(parts, words.Plural(diverged, "record")+" that the source never got")
	}
	if older > 0 {
		parts = append(parts, words.Plural(older, "record")+" from before the source's oldest one")
	}
	if inGaps > 0 {
		parts = append(parts, words.Plural(inGaps, "record")+" in gaps of the source's copy")
	}
	if d.DeadLetters > 0 {
		parts = append(parts, words.Plural(d.DeadLetters, "dead letter")+" of its queues")
	}
	return strings.Join(parts, " and ")
}
