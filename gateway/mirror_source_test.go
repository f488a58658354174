package gateway

import (
	"strings"
	"testing"

	"shardstream/gateway/kinesis"
)

func TestMirrorLearnsThatItsSourceIsAMirrorOrItself(t *testing.T) {
	e, id := newMirroredEnv(t)
	describe := func(headers ...string) string {
		return string(e.call("DescribeStreamSummary", m{"StreamName": "s"}, headers...).raw)
	}
	if got := describe(kinesis.MirrorHeader, "other"); !strings.Contains(got, `"ShardstreamSource":{"IsMirror":false,`) {
		t.Errorf("an ordinary stream: %s", got)
	}
	e.markMirrored(id)
	if got := describe(kinesis.MirrorHeader, "other"); !strings.Contains(got, `"IsMirror":true`) {
		t.Errorf("a mirror: %s", got)
	}
	if got := describe(); !strings.HasPrefix(got, `{"StreamDescriptionSummary"`) || strings.Contains(got, "Shardstream") {
		t.Errorf("an ordinary client: %s", got)
	}
	for op, in := range map[string]m{
		"DescribeStreamSummary": {"StreamName": "s"},
		"ListShards":            {"StreamName": "s"},
		"GetRecords":            {"ShardIterator": e.iterator("s", shard0, "TRIM_HORIZON", nil)},
	} {
		if a := e.call(op, in, kinesis.MirrorHeader, "id"); a.status != 400 || !strings.Contains(string(a.raw), kinesis.CodeOwnMirror) {
			t.Errorf("%s of the mirror itself: %d %s", op, a.status, a.raw)
		}
		if a := e.call(op, in, kinesis.MirrorHeader, "other"); a.status != 200 {
			t.Errorf("%s of another mirror: %d %s", op, a.status, a.raw)
		}
	}
}
