package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/kinesis"
	"shardstream/internal/lazy"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Stream is a stream of a server.
type Stream struct {
	*Server
	Name string
	arn  string // empty if the mirror gives only the name
	// MirrorID is the id of the mirror that calls, if it exists already. The mirror's own stream refuses its calls.
	MirrorID string
	// Urgent lets the calls overtake those that wait for the role's budget, so that each error says something about the source.
	Urgent bool
}

var streamAddress = lazy.Regexp(`^(?:arn:aws[-a-z]*:kinesis:([a-z0-9-]+):\d{12}:stream/)?([a-zA-Z0-9_.-]{1,128})$`)

// Open returns a stream by its name or ARN. It makes no call.
func (s *Server) Open(address string) (*Stream, error) {
	switch m := streamAddress().FindStringSubmatch(address); {
	case m == nil:
		return nil, errors.New("the source must be a stream's name, or an ARN such as arn:aws:kinesis:eu-west-1:111122223333:stream/orders")
	case m[1] == "":
		return &Stream{Server: s, Name: address}, nil
	case m[1] != s.Region:
		return nil, fmt.Errorf("the source's ARN has the region %s, but the role has the region %s", m[1], s.Region)
	default:
		return &Stream{Server: s, Name: m[2], arn: address}, nil
	}
}

// request returns a call of Kinesis, and adds the stream's ARN or name to in. GetRecords has no field for a name. A mirror that
// does not exist yet sends "new" as its id, because a Shardstream source reports kinesis.SourceFacts only to a caller that sends
// an id.
func (s *Stream) request(op string, in map[string]any) request {
	switch {
	case in["NextToken"] != nil: // the API refuses a token together with a name
	case s.arn != "":
		in["StreamARN"] = s.arn
	case op != "GetRecords":
		in["StreamName"] = s.Name
	}
	return request{api: kinesisAPI, op: op, about: "stream " + s.Name, in: in, mirror: cmp.Or(s.MirrorID, "new"), urgent: s.Urgent}
}

// Summary has the identity and the settings of a stream.
type Summary struct {
	CreatedMs int64
	Settings  *pb.FollowSource // without a stream's id

	// IsShardstream means that the source is a Shardstream cluster. Only such a source reports IsMirror and IsFenced.
	IsShardstream, IsMirror, IsFenced bool
	// HasShardLimits means that the source is known to limit the reads of a shard.
	HasShardLimits bool
	// AnswersIdle means that the source knows the question of Stream.Idle. Any other source would count it as a read of a shard.
	AnswersIdle bool

	ARN string
	// KeyID names the key with which the source encrypts new records. It is empty if the source does not encrypt them.
	KeyID string
}

func millis(seconds float64) int64 { return int64(math.Round(seconds * 1000)) }

// Describe calls DescribeStreamSummary.
func (s *Stream) Describe(ctx context.Context) (Summary, error) {
	var out struct {
		StreamDescriptionSummary struct {
			StreamStatus, RecordDistributionStrategy string
			EncryptionType, KeyID, StreamARN         string
			StreamCreationTimestamp                  float64
			RetentionPeriodHours, MaxRecordSizeInKiB uint32
			StreamModeDetails                        struct{ StreamMode string }
		}
		ShardstreamSource *kinesis.SourceFacts
	}
	r := s.request("DescribeStreamSummary", map[string]any{})
	err := s.call(ctx, r, &out)
	d := out.StreamDescriptionSummary
	switch {
	case err != nil:
		return Summary{}, err
	case d.StreamCreationTimestamp <= 0 || d.RetentionPeriodHours == 0:
		return Summary{}, r.misfit()
	case d.StreamStatus == "CREATING" || d.StreamStatus == "DELETING":
		return Summary{}, redact.Public(fmt.Errorf("the source's stream %s is %s", s.Name, d.StreamStatus))
	}
	settings := &pb.FollowSource{
		Mode: pb.StreamMode_STREAM_MODE_PROVISIONED, AutoDistribution: d.RecordDistributionStrategy == "AUTO",
		MaxRecordKib: cmp.Or(d.MaxRecordSizeInKiB, 1024), RetentionHours: d.RetentionPeriodHours,
	}
	if d.StreamModeDetails.StreamMode == "ON_DEMAND" {
		settings.Mode = pb.StreamMode_STREAM_MODE_ON_DEMAND
	}
	summary := Summary{CreatedMs: millis(d.StreamCreationTimestamp), Settings: settings, HasShardLimits: s.IsAWS(), ARN: d.StreamARN}
	if d.EncryptionType == "KMS" {
		summary.KeyID = d.KeyID
	}
	if facts := out.ShardstreamSource; facts != nil {
		summary.IsShardstream = true
		summary.IsMirror, summary.IsFenced = facts.IsMirror, facts.IsFenced
		summary.HasShardLimits = facts.HasShardLimits
		summary.AnswersIdle = facts.AnswersIdle
	}
	s.budget.isShardstream.Store(summary.IsShardstream)
	return summary, nil
}

// Shard is a shard in a listing.
type Shard struct {
	*pb.SourceShard
	End string // the EndingSequenceNumber; empty while the shard is open
}

// Find returns the shard with a number in a sorted list. It has no SourceShard if there is none.
func Find(shards []Shard, number uint32) Shard {
	if i, ok := slices.BinarySearchFunc(shards, number, func(s Shard, n uint32) int { return cmp.Compare(s.Number, n) }); ok {
		return shards[i]
	}
	return Shard{}
}

// maxShards bounds a listing, in case a faulty server never stops returning tokens.
const maxShards = 1 << 20

var errLayout = redact.Public(errors.New("the source's sequence numbers or shard ids have another layout than those of AWS, so a mirror can't keep them"))

type listedShard struct {
	ShardID, ParentShardID, AdjacentParentShardID string
	HashKeyRange                                  struct{ StartingHashKey, EndingHashKey string }
	SequenceNumberRange                           struct{ StartingSequenceNumber, EndingSequenceNumber string }
}

func (l listedShard) parse() (Shard, error) {
	start, isExact := stream.ParseExactSequence(l.SequenceNumberRange.StartingSequenceNumber)
	low, hasLow := stream.ParseHashKey(l.HashKeyRange.StartingHashKey)
	high, hasHigh := stream.ParseHashKey(l.HashKeyRange.EndingHashKey)
	end := l.SequenceNumberRange.EndingSequenceNumber
	_, errEnd := stream.ParseSequence(end)
	hasValidStart := isExact && l.ShardID == stream.ShardName(start.Shard)
	hasValidEnd := end == "" || errEnd == nil
	if !hasValidStart || !hasValidEnd || !hasLow || !hasHigh {
		return Shard{}, errLayout
	}
	sh := &pb.SourceShard{Number: start.Shard, Range: metadata.NewHashRange(stream.HashRange{Start: low, End: high}), CreatedS: start.Created}
	for _, name := range strings.Fields(l.ParentShardID + " " + l.AdjacentParentShardID) {
		parent, ok := stream.ParseShardName(name)
		if !ok {
			return Shard{}, errLayout
		}
		sh.Parents = append(sh.Parents, parent)
	}
	return Shard{sh, end}, nil
}

// Shards lists all shards, by number. It uses no filter, because older servers ignore those.
func (s *Stream) Shards(ctx context.Context) (shards []Shard, _ error) {
	for in := (map[string]any{}); ; {
		var out struct {
			Shards    []listedShard
			NextToken string
		}
		r := s.request("ListShards", in)
		r.trims = trimsCached // or the source would omit the closed shards that a trim has emptied
		if err := s.call(ctx, r, &out); err != nil {
			return nil, err
		}
		for _, l := range out.Shards {
			sh, err := l.parse()
			if err != nil {
				return nil, err
			}
			shards = append(shards, sh)
		}
		in = map[string]any{"NextToken": out.NextToken}
		makesNoProgress := len(out.Shards) == 0 && out.NextToken != ""
		switch {
		case len(shards) == 0 || len(shards) > maxShards || makesNoProgress:
			return nil, r.misfit()
		case out.NextToken == "":
			slices.SortFunc(shards, func(a, b Shard) int { return cmp.Compare(a.Number, b.Number) })
			return shards, nil
		}
	}
}

// Position is the record with a number, or else the first one from a time on, or else the oldest one.
type Position struct {
	Number string
	After  bool // the record after Number instead
	FromMs int64
}

// Iterator calls GetShardIterator.
func (s *Stream) Iterator(ctx context.Context, shard uint32, p Position) (string, error) {
	in := map[string]any{"ShardId": stream.ShardName(shard), "ShardIteratorType": "TRIM_HORIZON"}
	if p.After {
		in["ShardIteratorType"], in["StartingSequenceNumber"] = "AFTER_SEQUENCE_NUMBER", p.Number
	} else if p.Number != "" {
		in["ShardIteratorType"], in["StartingSequenceNumber"] = "AT_SEQUENCE_NUMBER", p.Number
	} else if p.FromMs != 0 {
		in["ShardIteratorType"], in["Timestamp"] = "AT_TIMESTAMP", float64(p.FromMs)/1000
	}
	var out struct{ ShardIterator string }
	r := s.request("GetShardIterator", in)
	r.trims = trimsCached
	if err := s.call(ctx, r, &out); err != nil || out.ShardIterator == "" {
		return "", cmp.Or(err, r.misfit())
	}
	return out.ShardIterator, nil
}
