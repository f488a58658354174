package operation

import (
	"context"
	"crypto/cipher"

	"shardstream/gateway/kms"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// OpenKey returns the cipher for one of the stream's data keys. It fails with
// Kind Corrupt if k is nil, and otherwise with the errors of kms.Keys.Get.
func (s *Service) OpenKey(ctx func() context.Context, m *metadata.View, v *metadata.Stream, k *pb.DataKey) (cipher.AEAD, error) {
	if k == nil {
		return nil, stream.Errorf(stream.Corrupt, "gateway.OpenKey", "the metadata of stream %s does not have the data key", v.Name)
	}
	return s.Keys.Get(ctx, kms.DataKey{
		KeyID: k.KeyId, Wrapped: k.Wrapped,
		Context: kms.Context{Cluster: metadata.OriginID(m.Cluster), Stream: v.Name},
	})
}

// Decrypt returns a decrypted copy of a batch. If v lacks the batch's data key,
// Decrypt checks up-to-date metadata, because another gateway may already use a
// newer key.
func (s *Service) Decrypt(ctx context.Context, m *metadata.View, v *metadata.Stream, b stream.Batch) (stream.Batch, error) {
	k := v.FindDataKey(b.DataKey())
	if k == nil {
		newer, err := s.Metacache.Linearizable(ctx)
		if err != nil {
			return nil, err
		}
		if now := newer.Stream(v.Id); now != nil {
			k = now.FindDataKey(b.DataKey())
		}
	}
	key, err := s.OpenKey(func() context.Context { return ctx }, m, v, k)
	if err != nil {
		return nil, err
	}
	return b.Decrypt(nil, key)
}
