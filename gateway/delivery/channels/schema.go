package channels

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/channels/iceberg"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/internal/columns"
	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// Behaviour: AWS can't change a channel's schema. If an UpdateChannel has kinesis.SchemaHeader, the channel delivers
// all rounds that it plans after the response with that schema, to the same table.
//   - The caller needs the permission to pass the channel's role, because the role changes the table.
//   - The call refuses a change that Iceberg does not allow or that conflicts with the table, and then changes nothing.

// nextTable returns the channel's table with the schema of an ARN. Its version is the current one if nothing changes.
func nextTable(c *operation.Call, set *deliveryroles.Set, ch operation.Channel, arn string) (*pb.ChannelTable, *kinesis.Error) {
	current := metadata.NewestTable(ch.Channel)
	switch {
	case current == nil:
		return nil, kinesis.Validation("Channel " + ch.Name + " delivers objects to a bucket, so it has no schema.")
	case len(arn) > maxSchemaARN || !strings.HasPrefix(arn, "arn:") || strings.ToValidUTF8(arn, "") != arn:
		return nil, kinesis.Validation("The header " + kinesis.SchemaHeader + " must be the ARN of a schema.")
	case ch.Status != pb.ChannelStatus_CHANNEL_STATUS_ACTIVE && ch.Status != pb.ChannelStatus_CHANNEL_STATUS_UPDATING:
		return nil, kinesis.ChannelState(ch.Name, ch.Metadata.Cluster.AccountId, operation.ChannelStatusName(ch.Status))
	}
	if failure := c.PassRole(ch.Settings.RoleArn, ch.Metadata.Cluster.AccountId); failure != nil {
		return nil, failure
	}
	next, err := evolve(set, current, arn)
	if err != nil {
		return nil, unusableSchema(err)
	}
	if err := onTable(c, set, ch, next, iceberg.CheckSchema); err != nil {
		return nil, unusableSchema(err)
	}
	return next, nil
}

const maxSchemaARN = 512

func unusableSchema(err error) *kinesis.Error {
	return kinesis.Validation("Unable to use the schema: " + err.Error() + ".")
}

func evolve(set *deliveryroles.Set, current *pb.ChannelTable, arn string) (*pb.ChannelTable, error) {
	text, err := set.Schema(arn)
	if err != nil {
		return nil, err
	}
	wanted, err := compile(text, current.PartitionColumn)
	if err != nil {
		return nil, err
	}
	old, err := columns.Load(current.Schema, current.PartitionColumn)
	if err != nil {
		return nil, err
	}
	evolved, err := old.Evolve(wanted)
	if err != nil {
		return nil, err
	}
	if arn == current.SchemaArn && evolved.Stored() == old.Stored() {
		return current, nil
	}
	next := proto.CloneOf(current)
	next.SchemaArn, next.SchemaVersion = arn, current.SchemaVersion+1
	next.Schema, err = stored(evolved)
	return next, err
}

// compile returns the columns for the content of a schema's file.
func compile(text, partitionColumn string) (*columns.Schema, error) {
	return columns.Compile(strings.ToValidUTF8(string(values.TextOf([]byte(text))), "\uFFFD"), partitionColumn)
}

// stored returns the text that the metadata keeps for a schema.
func stored(s *columns.Schema) (string, error) {
	text := s.Stored()
	if len(text) > deliveryroles.MaxSchema {
		return "", fmt.Errorf("with its references expanded, the schema %w", deliveryroles.ErrSchemaSize)
	}
	return text, nil
}

// onTable runs a step on the table of a channel that has these table settings.
func onTable(c *operation.Call, set *deliveryroles.Set, ch operation.Channel, t *pb.ChannelTable, step func(context.Context, iceberg.Config) error) error {
	role, err := set.Role(ch.Settings)
	if err != nil {
		return fmt.Errorf("%s: %w", ch.Settings.RoleArn, err)
	}
	changed := proto.CloneOf(ch.Channel)
	changed.Settings.Destination = &pb.ChannelSettings_Table{Table: t}
	ctx, cancel := context.WithTimeout(c.Context(), c.Config.RequestTimeout/2)
	defer cancel()
	err = step(ctx, iceberg.Config{Channel: changed, Stream: ch.Source.Name, Catalog: role.Catalog(t)})
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("the table's catalog has not responded in time")
	}
	return err
}

// applySchema changes the table at once, so that queries can use the new columns before the next delivery.
func applySchema(c *operation.Call, set *deliveryroles.Set, ch operation.Channel, t *pb.ChannelTable) {
	if err := onTable(c, set, ch, t, iceberg.ApplySchema); err != nil {
		c.Log.Warn("can't change a table's schema; the channel's next delivery tries again", "channel", ch.Name, "error", err)
	}
}
