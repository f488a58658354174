package definition

import (
	"fmt"
	"strings"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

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
		r := Resource{Kind: d.Kind, Name: d.Name, ID: d.ID, Tags: d.Tags, Policy: d.Policy}
		r.Active = v.Mirror != nil && !d.Standby // it already runs on the mirror
		r.PredatesPromotion = r.CanHavePolicy() && d.CreatedMs < promotedMs
		if s, found := settingsOf[d.Kind]; found {
			s.define(&r, m, v)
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
