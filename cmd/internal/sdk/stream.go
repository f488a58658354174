package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// ErrNoStream means that the endpoint does not have a stream.
var ErrNoStream = errors.New("there is no stream")

// Stream is a stream with its last known description. Its methods use the Kinesis API where that suffices. Those
// that change the stream wait until it is active, before and after the change.
type Stream struct {
	types.StreamDescriptionSummary
	// IsMirror is nil if the endpoint is AWS, which has neither mirrors nor standby consumers.
	IsMirror *bool
	client   *kinesis.Client
}

func FindStream(ctx context.Context, client *kinesis.Client, nameOrARN string) (*Stream, error) {
	s := &Stream{client: client}
	if arn.IsARN(nameOrARN) {
		s.StreamARN = &nameOrARN
	} else {
		s.StreamName = &nameOrARN
	}
	return s, s.describe(ctx)
}

// AwaitCreated returns a new stream once it takes records.
func AwaitCreated(ctx context.Context, client *kinesis.Client, name string) (*Stream, error) {
	s := &Stream{client: client}
	s.StreamName = &name
	return s, s.awaitStatus(ctx, types.StreamStatusActive, types.StreamStatusUpdating)
}

func (s *Stream) describe(ctx context.Context) error {
	in := &kinesis.DescribeStreamSummaryInput{StreamName: s.StreamName, StreamARN: s.StreamARN}
	var fields struct{ ShardstreamMirror *bool }
	out, err := callExtended(ctx, s.client.DescribeStreamSummary, in, standbyHeader, "true", &fields)
	if CallCode(err) == notFound {
		return fmt.Errorf("%w %s", ErrNoStream, *cmp.Or(s.StreamName, s.StreamARN))
	} else if err != nil {
		return err
	}
	s.StreamDescriptionSummary, s.IsMirror = *out.StreamDescriptionSummary, fields.ShardstreamMirror
	return nil
}

// OnDemand reports whether the stream chooses its shards itself.
func (s *Stream) OnDemand() bool {
	return s.StreamModeDetails != nil && s.StreamModeDetails.StreamMode == types.StreamModeOnDemand
}

func (s *Stream) awaitStatus(ctx context.Context, wanted ...types.StreamStatus) error {
	return Await(ctx, "stream "+*s.StreamName+" is still not active", func() (bool, error) {
		err := s.describe(ctx)
		if err == nil && s.StreamStatus == types.StreamStatusDeleting {
			err = fmt.Errorf("stream %s is being deleted", *s.StreamName)
		}
		return slices.Contains(wanted, s.StreamStatus), err
	})
}

// ChangeStream runs an operation that needs an active stream, and waits until it has taken effect.
func ChangeStream[In, Out any](ctx context.Context, s *Stream, operation Operation[In, Out], in *In) error {
	return s.change(ctx, func() error {
		_, err := Call(ctx, operation, in)
		return err
	})
}

func (s *Stream) change(ctx context.Context, call func() error) error {
	if s.StreamStatus != types.StreamStatusActive {
		if err := s.awaitStatus(ctx, types.StreamStatusActive); err != nil {
			return err
		}
	}
	if err := call(); err != nil {
		return err
	}
	return s.awaitStatus(ctx, types.StreamStatusActive)
}

func (s *Stream) SetMode(ctx context.Context, mode types.StreamMode) error {
	if s.OnDemand() == (mode == types.StreamModeOnDemand) {
		return nil
	}
	return ChangeStream(ctx, s, s.client.UpdateStreamMode,
		&kinesis.UpdateStreamModeInput{StreamARN: s.StreamARN, StreamModeDetails: &types.StreamModeDetails{StreamMode: mode}})
}

func (s *Stream) SetMaxRecordSize(ctx context.Context, kib int32) error {
	return ChangeStream(ctx, s, s.client.UpdateMaxRecordSize, &kinesis.UpdateMaxRecordSizeInput{StreamARN: s.StreamARN, MaxRecordSizeInKiB: &kib})
}

// Encrypt encrypts later records with a new data key, which the key with this id wraps.
func (s *Stream) Encrypt(ctx context.Context, keyID string) error {
	return ChangeStream(ctx, s, s.client.StartStreamEncryption,
		&kinesis.StartStreamEncryptionInput{StreamName: s.StreamName, StreamARN: s.StreamARN, EncryptionType: types.EncryptionTypeKms, KeyId: &keyID})
}

func (s *Stream) StopEncryption(ctx context.Context) error {
	if s.EncryptionType != types.EncryptionTypeKms {
		return nil
	}
	return ChangeStream(ctx, s, s.client.StopStreamEncryption,
		&kinesis.StopStreamEncryptionInput{StreamName: s.StreamName, StreamARN: s.StreamARN, EncryptionType: types.EncryptionTypeKms, KeyId: s.KeyId})
}

func (s *Stream) Tags(ctx context.Context) (map[string]string, error) {
	tags, in := make(map[string]string), kinesis.ListTagsForStreamInput{StreamName: s.StreamName, StreamARN: s.StreamARN}
	for {
		out, err := Call(ctx, s.client.ListTagsForStream, &in)
		if err != nil {
			return nil, err
		}
		for _, tag := range out.Tags {
			tags[*tag.Key], in.ExclusiveStartTagKey = aws.ToString(tag.Value), tag.Key
		}
		if !aws.ToBool(out.HasMoreTags) || len(out.Tags) == 0 {
			return tags, nil
		}
	}
}

// ChangeTags sets tags, and then removes tags. If the endpoint refuses a new tag, nothing is removed.
func (s *Stream) ChangeTags(ctx context.Context, set map[string]string, remove []string) error {
	if len(set) > 0 {
		in := &kinesis.AddTagsToStreamInput{StreamName: s.StreamName, StreamARN: s.StreamARN, Tags: set}
		if err := ChangeStream(ctx, s, s.client.AddTagsToStream, in); err != nil {
			return err
		}
	}
	if len(remove) == 0 {
		return nil
	}
	return ChangeStream(ctx, s, s.client.RemoveTagsFromStream, &kinesis.RemoveTagsFromStreamInput{StreamName: s.StreamName, StreamARN: s.StreamARN, TagKeys: remove})
}

func (s *Stream) Queues(ctx context.Context) ([]types.QueueSummary, error) {
	if aws.ToInt32(s.QueueCount) == 0 {
		return nil, nil
	}
	all, err := ListQueues(ctx, s.client)
	return slices.DeleteFunc(all, func(q types.QueueSummary) bool {
		return !slices.ContainsFunc(q.Streams, func(id types.QueueStreamIdentifier) bool { return *id.StreamARN == *s.StreamARN })
	}), err
}

// Delete deletes the stream, and waits until its name is free. It fails if another stream has taken
// the name since the last description, which a user may have confirmed long ago.
func (s *Stream) Delete(ctx context.Context, withConsumers bool) error {
	created := *s.StreamCreationTimestamp
	if err := s.describe(ctx); err != nil {
		return err
	}
	if !s.StreamCreationTimestamp.Equal(created) {
		return fmt.Errorf("somebody has created stream %s again meanwhile; nothing was deleted", *s.StreamName)
	}
	in := &kinesis.DeleteStreamInput{StreamName: s.StreamName, StreamARN: s.StreamARN, EnforceConsumerDeletion: &withConsumers}
	if _, err := Call(ctx, s.client.DeleteStream, in); err != nil {
		return err
	}
	return Await(ctx, "stream "+*s.StreamName+" is still being deleted", func() (bool, error) {
		err := s.describe(ctx)
		if errors.Is(err, ErrNoStream) {
			return true, nil
		}
		return !s.StreamCreationTimestamp.Equal(created), err
	})
}

// ListStreams returns all streams of the account in the client's region.
func ListStreams(ctx context.Context, client *kinesis.Client) (all []types.StreamSummary, err error) {
	var in kinesis.ListStreamsInput
	for {
		out, err := Call(ctx, client.ListStreams, &in)
		if err != nil {
			return nil, err
		}
		all = append(all, out.StreamSummaries...)
		in.NextToken = out.NextToken
		if in.NextToken == nil {
			return all, nil
		}
	}
}
