package definition

import (
	"fmt"
	"maps"
	"strings"

	"shardstream/internal/columns"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// startTag sets the starting position of a new channel. A standby gets its position from its counterpart instead.
const startTag = "shardstream:from"

// Of returns the definitions of a stream and its consumers. They share maps and slices with the metadata.
func Of(m *metadata.View, v *metadata.Stream) Set {
	promotedMs := promotionMs(v)
	all := []Resource{{Kind: KindStream, Tags: metadata.ClientTags(v.Tags), Policy: v.Policy, Stream: streamOf(v.Stream)}}
	for _, c := range v.Consumers {
		if c.Status != pb.ConsumerStatus_CONSUMER_STATUS_DELETING {
			id := fmt.Sprintf("%s:%d", c.Name, c.CreatedMs/1000)
			all = append(all, Resource{
				Kind: KindFanOut, Name: c.Name, ID: id, Tags: c.Tags, Policy: c.Policy, PredatesPromotion: c.CreatedMs < promotedMs,
			})
		}
	}
	for _, d := range m.Deliveries(v) {
		r := Resource{Kind: d.Kind, Name: d.Name, ID: d.ID, Active: v.Mirror != nil && !d.Standby}
		switch d.Kind {
		case metadata.KindMapping:
			mapping := metadata.MappingByID(v.Stream, d.ID)
			r.Tags, r.Mapping = mapping.Tags, mappingOf(mapping)
		case metadata.KindQueue:
			ledger := m.StreamByName(metadata.LedgerName(d.ID))
			r.Tags, r.Policy = ledger.Tags, ledger.Policy
			r.PredatesPromotion = ledger.CreatedMs < promotedMs
			r.Queue = Queue{VisibilitySeconds: ledger.Queue.GetVisibilityS(), MaxReceives: ledger.Queue.GetMaxReceives()}
		case metadata.KindChannel:
			channel := metadata.ChannelByID(v.Stream, d.ID)
			r.Tags, r.Channel = maps.Clone(channel.Tags), channelOf(channel)
			r.Creating = channel.Status == pb.ChannelStatus_CHANNEL_STATUS_CREATING
			r.Failed = channel.Status == pb.ChannelStatus_CHANNEL_STATUS_FAILED
			delete(r.Tags, startTag)
		}
		all = append(all, r)
	}
	return Set{
		Version: Version, Account: m.Cluster.GetAccountId(), Stream: v.Name, Resources: all,
		CoversRole: v.Mirror.GetCoversRole(), HasReplaced: v.Mirror.GetHasReplaced(), AcceptedLosses: metadata.AcceptedLosses(v.Stream),
		Withholds: metadata.WhyWithheld(v.Stream) != "",
	}
}

// promotionMs returns when a stream was promoted, rounded up, or 0 if its shards show no promotion.
func promotionMs(v *metadata.Stream) (ms int64) {
	if v.Mirror != nil {
		return 0
	}
	for _, sh := range v.Shards {
		if sh.Promoted {
			ms = max(ms, metadata.PromotedSecond(sh)*1000)
		} else if sh.Mirrored { // a promotion with new shards has closed the last ones
			ms = max(ms, sh.ClosedMs)
		}
	}
	return ms
}

func streamOf(s *pb.Stream) Stream {
	d := Stream{MaxBytes: s.MaxBytes, Protected: s.Protected, RetentionHours: s.RetentionHours, WarmMiBps: s.WarmMibps}
	for _, key := range s.DataKeys {
		if key.Id == s.DataKey {
			d.KMSKey = key.KeyId
		}
	}
	if s.Compression != pb.Compression_COMPRESSION_DEFAULT {
		d.Compression = metadata.CompressionName(s.Compression)
	}
	for _, metric := range s.ShardMetrics {
		d.ShardMetrics = append(d.ShardMetrics, metricName(metric))
	}
	return d
}

// metricName returns the API's name of a metric, such as IncomingBytes.
func metricName(metric pb.ShardMetric) string {
	var name strings.Builder
	for word := range strings.SplitSeq(strings.TrimPrefix(metric.String(), "SHARD_METRIC_"), "_") {
		name.WriteString(word[:1] + strings.ToLower(word[1:]))
	}
	return name.String()
}

func mappingOf(m *pb.Mapping) Mapping {
	s := m.Settings
	consumer, _, _ := strings.Cut(s.Consumer, ":")
	return Mapping{
		Function:              strings.TrimSuffix(s.Function+":"+s.Qualifier, ":"),
		Consumer:              consumer,
		Enabled:               m.Enabled,
		Filters:               s.Filters,
		BatchSize:             s.BatchSize,
		BatchWindowSeconds:    s.BatchingWindowS,
		TumblingWindowSeconds: s.TumblingWindowS,
		Parallel:              s.Lanes,
		Retries:               s.MaxRetries,
		MaxAgeSeconds:         s.MaxAgeS,
		Bisect:                s.Bisect,
		PartialFailures:       s.ReportsFailures,
		OnFailure:             s.OnFailure,
		Metrics:               s.Metrics,
		Deaggregates:          s.Unpacks,
	}
}

func channelOf(ch *pb.Channel) Channel {
	// Default names contain the channel's id, so each site needs its own.
	unlessDefault := func(name string) string {
		if strings.Contains(name, ch.Id) {
			return ""
		}
		return name
	}
	s := ch.Settings
	objects, table := s.GetObjects(), metadata.NewestTable(ch)
	c := Channel{
		FreshnessSeconds: s.GetFreshnessS(),
		Output: Output{
			Format: s.GetFormat(), Compression: s.GetCompression(), Schema: table.GetSchemaArn(), PartitionColumn: table.GetPartitionColumn(),
		},
		Destination: Destination{
			Role:             s.GetRoleArn(),
			KMSKey:           s.GetKmsKeyId(),
			Bucket:           objects.GetBucket().GetName(),
			BucketOwner:      objects.GetBucket().GetOwner(),
			KeyTemplate:      objects.GetKeyTemplate(),
			StorageClass:     objects.GetStorageClass(),
			TableBucket:      table.GetBucketArn(),
			Namespace:        table.GetNamespace(),
			Table:            table.GetName(),
			DeadLetterBucket: s.GetDeadLetters().GetName(),
			DeadLetterOwner:  s.GetDeadLetters().GetOwner(),
			DeadLetterPrefix: unlessDefault(s.GetDeadLetterPrefix()),
		},
	}
	if schema, err := columns.Load(table.GetSchema(), table.GetPartitionColumn()); err == nil { // only a table has one
		c.Columns = schema.Digest()
	}
	if s.GetLogging() {
		c.Logging = Logging{Enabled: true, Group: unlessDefault(s.LogGroup), Stream: s.LogStream}
	}
	return c
}
