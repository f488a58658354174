package streams

import (
	"shardstream/gateway/access/kms"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: StartStreamEncryption and StopStreamEncryption change an ACTIVE
// stream and return an empty answer. The stream is UPDATING for
// TransitionDelay.
//   - Starting always creates a new data key, so clients rotate keys by
//     starting again. DescribeStream returns the KeyId as the client sent it.
//   - Stopping ignores the KeyId, and succeeds on an unencrypted stream.
//   - Existing records do not change. Each record reports its own
//     EncryptionType.
//   - If the key service refuses a key, starts, puts and reads fail with one of
//     the six KMS errors. A PutRecords then fails as a whole.
//
// The gateway encrypts each batch before sending it. Brokers never see an
// unwrapped key.

func startStreamEncryption(c *operation.Call, in *kinesis.StartStreamEncryptionInput) (*operation.Empty, *kinesis.Error) {
	t, failure := encryptable(c, in.StreamName, in.StreamARN, *in.EncryptionType)
	if failure != nil {
		return nil, failure
	}
	wrapped, err := c.Keys.Generate(c.Context(), *in.KeyId, kms.Context{
		Cluster: t.cluster, Stream: t.v.Name, First: !c.Metacache.Load().HasDataKeys(),
	})
	if err != nil {
		return nil, c.Fail(err, operation.Subject{Name: t.v.Name, Account: t.account})
	}
	return nil, update(c, t, &pb.UpdateStream{Change: &pb.UpdateStream_StartEncryption{StartEncryption: &pb.StartEncryption{
		KeyId: *in.KeyId, Wrapped: wrapped, DailyLimit: c.AccountLimit(awsEncryptionChanges),
	}}})
}

func stopStreamEncryption(c *operation.Call, in *kinesis.StopStreamEncryptionInput) (*operation.Empty, *kinesis.Error) {
	t, failure := encryptable(c, in.StreamName, in.StreamARN, *in.EncryptionType)
	if failure != nil {
		return nil, failure
	}
	return nil, update(c, t, &pb.UpdateStream{Change: &pb.UpdateStream_StopEncryption{StopEncryption: &pb.StopEncryption{
		DailyLimit: c.AccountLimit(awsEncryptionChanges),
	}}})
}

// encryptable returns the stream that a request names. It fails unless the
// stream is ACTIVE and encryptionType is KMS.
func encryptable(c *operation.Call, name, arn *string, encryptionType string) (updateTarget, *kinesis.Error) {
	t, failure := updatable(c, name, arn)
	if failure == nil && encryptionType != kinesis.EncryptionTypeKMS {
		failure = kinesis.EncryptionTypeRefused(encryptionType)
	}
	return t, failure
}
