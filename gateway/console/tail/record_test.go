package tail

import (
	"crypto/md5"
	"strings"
	"testing"

	"shardstream/internal/payload"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestAggregates(t *testing.T) {
	const keys, partA, partB = "\x0a\x01a\x0a\x01b", "\x1a\x05\x08\x00\x1a\x01x", "\x1a\x05\x08\x01\x1a\x01y"
	seal := func(message string) string {
		sum := md5.Sum([]byte(message))
		return payload.AggregateMagic + message + string(sum[:])
	}
	for name, c := range map[string]struct {
		data, parts string
		count       int
	}{
		"valid":          {seal(keys + partB + partA), "byax", 2},
		"too many parts": {seal(keys + strings.Repeat(partA, maxParts+1)), strings.Repeat("ax", maxParts), maxParts + 1},
		"wrong MD5":      {data: strings.Replace(seal(keys+partA), "x", "z", 1)},
		"no MD5":         {data: payload.AggregateMagic},
		"unknown key":    {data: seal(partA)},
		"cut message":    {data: seal(keys + partA + partB[:4])},
	} {
		r, parts := newRecord(&pb.Shard{}, 0, 0, stream.Record{Data: []byte(c.data)}), ""
		for _, part := range r.Parts {
			parts += part.Key + string(part.Data)
		}
		if bad := c.count == 0; parts != c.parts || r.PartCount != c.count || r.BadAggregate != bad || bad != (string(r.Data) == c.data) {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}
