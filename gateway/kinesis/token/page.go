package token

import (
	"cmp"
	"encoding/json"
	"time"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// Each list operation seals its tokens with its own purpose, so other operations refuse them.
const (
	ListChannels  = "ListChannels token"
	ListConsumers = "ListStreamConsumers token"
	ListQueues    = "ListQueues token"
	ListShards    = "ListShards token"
	ListStreams   = "ListStreams token"
)

type datedToken struct {
	IssuedMs int64
	Content  any
}

// SealPage returns a page token whose lifetime starts now. It stores content as JSON.
func (s *Sealer) SealPage(m *metadata.View, purpose string, content any) (string, *kinesis.Error) {
	plain, _ := json.Marshal(datedToken{s.clock.NowMs(), content}) // the contents are strings and numbers
	return s.seal(m.Cluster.TokenKey, purpose, plain)
}

// OpenPage decodes a page token into content. It refuses invalid and expired tokens.
func (s *Sealer) OpenPage(m *metadata.View, purpose, text string, content any) *kinesis.Error {
	issued, failure := s.unsealPage(m, purpose, text, content)
	if failure == nil && s.clock.Now().Sub(issued) > kinesis.TokenLifetime {
		return kinesis.ExpiredNextToken()
	}
	return failure
}

// Stream is the stream that a token names. Its JSON fields are those of a ListShards token.
type Stream struct {
	ID   uint64 `json:"Stream"`
	Name string
}

// StreamOfShardsPage returns the stream of a ListShards token of any age. It returns the zero value for an invalid token.
func (s *Sealer) StreamOfShardsPage(m *metadata.View, text string) Stream {
	var named Stream
	if _, failure := s.unsealPage(m, ListShards, text, &named); failure != nil {
		return Stream{}
	}
	return named
}

// unsealPage decodes a page token without checking its age.
func (s *Sealer) unsealPage(m *metadata.View, purpose, text string, content any) (issued time.Time, failure *kinesis.Error) {
	plain, failure := s.open(m.Cluster.TokenKey, purpose, text)
	t := datedToken{Content: content}
	if json.Unmarshal(plain, &t) != nil {
		return issued, cmp.Or(failure, kinesis.InvalidNextToken())
	}
	return time.UnixMilli(t.IssuedMs), nil
}
