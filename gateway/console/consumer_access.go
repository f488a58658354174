package console

import (
	"strings"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// This file decides which consumers a caller may see, and which parts of their status.

// shownConsumer is a consumer as one caller may see it.
type shownConsumer struct {
	lag.Consumer
	ARN      string `json:"arn,omitempty"` // of a delivery
	QueueARN string `json:"queueArn,omitempty"`
}

func showConsumer(c *operation.Call, n *lag.Consumer) shownConsumer {
	shown := shownConsumer{Consumer: *n}
	shown.Shards, shown.Problem = nil, showProblem(c, n.Problem)
	if kind, isDelivery := metadata.KindOf(string(n.Kind)); isDelivery {
		shown.ARN = kind.ARN(c.Region(), c.Metacache.Load().Cluster.GetAccountId(), n.ID)
	}
	if n.Kind == lag.Queue {
		shown.QueueARN = shown.ARN
	}
	return shown
}

// maySeeConsumer needs only the consumer's name, stream and kind.
func maySeeConsumer(c *operation.Call, n *lag.Consumer) bool {
	if n.Kind == lag.FanOut {
		return n.Stream != "" && c.May(kinesis.ListStreamConsumers, n.Stream)
	}
	kind, isDelivery := metadata.KindOf(string(n.Kind))
	if !isDelivery {
		return n.Kind.IsApplication() && maySeeApplication(c, n.Name, n.Stream)
	}
	m := c.Metacache.Load()
	d, found := m.FindDelivery(m.StreamByName(n.Stream), kind.Name, n.Name)
	return found && c.Allows(permission.ToSee(kind), permission.Delivery(n.Stream, d), m)
}

// maySeeApplication reports whether the caller may read a consumer application's lease table, and list the shards of its
// stream. The table's name is name up to the first slash. stream is "" if it is unknown, and then only the table is checked.
func maySeeApplication(c *operation.Call, name, stream string) bool {
	table, _, _ := strings.Cut(name, "/")
	return c.MayOnApplication(permission.ReadLeases, table) && (stream == "" || c.May(kinesis.ListShards, stream))
}

// revealTo returns n with the stored error messages of a delivery if the caller may read the stream's records, and otherwise n
// unchanged. An error message can quote a record, so it needs the same permission (invariant I31).
func revealTo(c *operation.Call, n *lag.Consumer) *lag.Consumer {
	if !n.HasStoredErrors() {
		return n
	}
	m := c.Metacache.Load()
	d, _ := m.DeliveryByID(m.StreamByName(n.Stream), string(n.Kind), n.ID)
	subscribe, fanOut := permission.Delivery(n.Stream, d).Reading()
	if c.May(kinesis.GetRecords, n.Stream) || (d.FanOut != "" && c.Allows(subscribe, fanOut, m)) {
		return n.Reveal()
	}
	return n
}

// showProblem hides from restricted keys the problems that can name nodes or the streams of others.
func showProblem(c *operation.Call, problem string) string {
	if problem == "" || problem == lag.NoPosition || c.IsUnrestricted() {
		return problem
	}
	return "an operator can see the reason with 'shardstream consumers list'"
}
