package mirrors

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"shardstream/gateway/access/kms"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// defaultKey encrypts the copies of older encrypted records, if the source has since stopped encrypting.
const defaultKey = "alias/aws/kinesis"

// newDataKey returns a data key for a stream of this cluster.
func newDataKey(c *operation.Call, m *metadata.View, name, keyID string) (*pb.StartEncryption, error) {
	wrapped, err := c.Keys.Generate(c.Context(), keyID, kms.Context{Cluster: metadata.OriginID(m.Cluster), Stream: name, First: !m.HasDataKeys()})
	return &pb.StartEncryption{KeyId: keyID, Wrapped: wrapped}, err
}

// keyProblem returns why a key is unusable, in words that a client may see.
func keyProblem(err error) string {
	if refused, ok := errors.AsType[*kms.Error](err); ok {
		return strings.TrimSuffix(refused.Message, ".")
	}
	return "the key service fails"
}

// mayStorePlain reports whether a mirror would store records in plain text without an operator's consent.
func mayStorePlain(v *metadata.Stream) bool {
	return v.Mirror != nil && v.DataKey == 0 && !metadata.HasAccepted(v.Stream, metadata.LossPlaintext)
}

// startEncryption encrypts a mirror's further records with this cluster's key of the same name as the source's.
func startEncryption(c *operation.Call, streamID uint64, described source.Summary) error {
	m := c.Metacache.Load()
	v := m.Stream(streamID)
	if v == nil || !mayStorePlain(v) {
		return nil
	}
	start, err := newDataKey(c, m, v.Name, cmp.Or(described.KeyID, defaultKey))
	if err != nil {
		return redact.Public(fmt.Errorf("it stores no encrypted record of the source, because this cluster can't use the source's key (%s): "+
			"choose a key with 'shardstream stream encryption %s on --key-id KEY', or run 'shardstream mirror update %[2]s --accept-loss %s'",
			keyProblem(err), v.Name, metadata.LossPlaintext))
	}
	update := &pb.UpdateStream{StreamId: v.Id, Change: &pb.UpdateStream_StartEncryption{StartEncryption: start}}
	if err := commitOwn(c, &pb.Command{Op: &pb.Command_UpdateStream{UpdateStream: update}}); err != nil {
		return redact.InCluster("cannot turn on encryption", err)
	}
	c.Log.Info("a mirror encrypts its records, as its source does", "mirror", v.Name)
	return nil
}
