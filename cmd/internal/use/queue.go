package use

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/parallel"
	"shardstream/internal/text"
)

// QueueCmd is `shardstream queue`.
type QueueCmd struct {
	List        queueListCmd        `cmd:"" help:"List the queues and their backlog."`
	Describe    queueDescribeCmd    `cmd:"" aliases:"status" help:"Show a queue's stream, settings and backlog."`
	Create      queueCreateCmd      `cmd:"" help:"Create a queue on a stream, and print its ARN."`
	Delete      queueDeleteCmd      `cmd:"" help:"Delete a queue. Its stream keeps the records."`
	Receive     queueReceiveCmd     `cmd:"" help:"Receive a few records and print them."`
	DeadLetters queueDeadLettersCmd `cmd:"" help:"Show the dead letters: records that reached the delivery limit."`
	Restore     queueRestoreCmd     `cmd:"" help:"Deliver dead letters again."`
}

func (QueueCmd) Help() string {
	return `A queue delivers each record of a stream to one of many workers, and again if that worker does not acknowledge it.
These commands use the Kinesis API. With --endpoint aws they call AWS.

Examples:
  shardstream queue create resize photos --create-stream
  echo cat.jpg | shardstream put photos
  shardstream work resize -- ./resize.sh
  shardstream queue dead-letters resize`
}

// queueFlags name a queue and its endpoint.
type queueFlags struct {
	Queue string `arg:"" help:"Name, id or ARN of the queue."`
	connect.EndpointFlags
}

func (f queueFlags) find(e *cli.Env) (*sdk.Queue, error) {
	return connect.Find(e, f.EndpointFlags, f.Queue, sdk.FindQueue)
}

// open returns the queue as soon as it can deliver records.
func (f queueFlags) open(e *cli.Env) (*sdk.Queue, error) {
	q, err := f.find(e)
	if err != nil {
		return nil, err
	}
	return q, q.AwaitCreated(e.Ctx)
}

// queueRow is a queue as --json prints it.
type queueRow struct {
	Name    string `json:"name"`
	Status  string `json:"status"`
	Standby bool   `json:"standby,omitempty"` // known only together with the backlog
	Stream  string `json:"stream"`
	Created string `json:"created"`
	ARN     string `json:"arn"`

	Backlog  *backlogRow   `json:"backlog,omitempty"`
	Problem  string        `json:"problem,omitempty"`
	Troubles []lag.Trouble `json:"troubles,omitempty"`
	// FurthestBehind has the few shards with the oldest unacknowledged records.
	FurthestBehind []*lag.Shard `json:"furthestBehind,omitempty"`
}

type queueListCmd struct {
	connect.EndpointFlags
	cli.JSONFlag
}

func (queueListCmd) Help() string {
	return `OLDEST is the age of the oldest record that is visible or in flight. '-' means that the endpoint is not Shardstream,
that you lack the permission DescribeQueue, or that the queue's leader did not respond.

Examples:
  shardstream queue list
  shardstream queue list --endpoint aws --region eu-central-1 --json`
}

func (c *queueListCmd) Run(e *cli.Env) error {
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	all, err := sdk.ListQueues(e.Ctx, client)
	if err != nil {
		return err
	}
	rows := []*queueRow{}
	for _, q := range all {
		r := &queueRow{
			Name: *q.QueueName, Status: string(q.QueueStatus), Created: text.Time(q.QueueCreationTimestamp.UnixMilli()), ARN: *q.QueueARN,
		}
		for _, s := range q.Streams { // there is one
			r.Stream = path.Base(*s.StreamARN)
		}
		rows = append(rows, r)
	}
	parallel.Each(rows, askedAtOnce, func(_ int, r *queueRow) { r.loadBacklog(e.Ctx, client) })
	if err := e.Ctx.Err(); err != nil {
		return err
	}
	const header = "NAME\tSTATUS\tSTREAM\t" + backlogColumns + "\tCREATED\tARN"
	err = cli.PrintList(e, c.JSON, "queues", rows, header, func(w io.Writer, r *queueRow) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", r.Name, withStandby(r.Status, r.Standby), r.Stream, r.Backlog.columns(), r.Created, r.ARN)
	})
	for _, r := range rows {
		if r.Problem != "" && !c.JSON {
			fmt.Fprintf(e.Stderr, "queue %s: %s\n", r.Name, r.Problem) // scripts count the table's columns and lines
		}
	}
	return err
}

type queueDescribeCmd struct {
	queueFlags
	cli.JSONFlag
}

func (queueDescribeCmd) Help() string {
	return `Examples:
  shardstream queue describe resize
  shardstream queue describe resize --json | jq -r .arn`
}

// queueDetails is a queue as describe --json prints it.
type queueDetails struct {
	queueRow
	From        string `json:"from"`
	Start       string `json:"start,omitempty"` // may be absent while the queue is CREATING
	Visibility  int32  `json:"visibilitySeconds"`
	MaxReceives int32  `json:"maxReceives"` // 0: no dead letters
}

func detailsOf(q *sdk.Queue) queueDetails {
	d := queueDetails{queueRow: queueRow{
		Name: *q.QueueName, Status: string(q.QueueStatus), Created: text.Time(q.QueueCreationTimestamp.UnixMilli()), ARN: *q.QueueARN,
	}}
	for _, s := range q.StreamConfigurationList { // there is one
		from := cmp.Or(s.StartingPosition, &types.QueueStartingPosition{})
		d.Stream, d.From = path.Base(*s.StreamARN), flagWord(from.Type)
		if from.Timestamp != nil {
			d.Start = text.Time(from.Timestamp.UnixMilli())
		}
	}
	if a := q.QueueAttributes; a != nil {
		d.Visibility = aws.ToInt32(a.VisibilityTimeoutSeconds)
	}
	d.MaxReceives = q.MaxReceives()
	return d
}

func (c *queueDescribeCmd) Run(e *cli.Env) error {
	q, err := c.find(e)
	if err != nil {
		return err
	}
	d := detailsOf(q)
	d.loadBacklog(e.Ctx, q.Client())
	return cmp.Or(c.Print(e, d, d.print), e.Ctx.Err())
}

func (d queueDetails) print(w io.Writer) {
	receives := "no limit"
	if d.MaxReceives > 0 {
		receives = fmt.Sprintf("%d, then a record becomes a dead letter", d.MaxReceives)
	}
	line := cli.DetailLines(w)
	fmt.Fprintf(w, "queue %s: %s, created %s\n", d.Name, withStandby(d.Status, d.Standby), d.Created)
	line("PROBLEM", cli.Advice(w, d.Problem))
	line("ARN", d.ARN)
	line("stream", fmt.Sprintf("%s, from %s (%s)", d.Stream, d.From, cli.Dash(d.Start)))
	line("visibility", cli.AgeOf(d.Visibility).String())
	line("max receives", receives)
	if b := d.Backlog; b != nil {
		counts := fmt.Sprintf("%s visible, %s in flight, %s", text.Count(b.Visible), text.Count(b.InFlight), text.Plural(b.Dead, "dead letter"))
		if b.Incomplete {
			counts += " (more records may wait in unreadable shards)"
		}
		line("backlog", counts)
		line("oldest record", b.oldest())
		for _, s := range d.FurthestBehind {
			printOldestRecord(line, d.Stream, s.Number, s.OldestSequence)
		}
		if b.Expired > 0 {
			line("LOST", text.Plural(b.Expired, "record")+" expired without an acknowledgement")
		}
	}
}

type queueCreateCmd struct {
	Name string `arg:"" name:"queue" help:"Name of the new queue."`
	sourceFlags
	connect.EndpointFlags
	Visibility  time.Duration `default:"30s" want:"whole seconds from 0s to 12h" help:"How long a received record stays hidden, unless the receiver sets another time."`
	MaxReceives int32         `default:"6" placeholder:"N" want:"0 to 1000" help:"Deliveries after which a record becomes a dead letter, or 0 for no limit (${default})."`
	cli.JSONFlag
}

func (queueCreateCmd) Help() string {
	return `Waits until the queue is ACTIVE. The stream must be in on-demand mode, unless the server runs with
--queues-on-provisioned. A stream can have several queues, and each delivers every record.

Examples:
  shardstream queue create resize photos --create-stream
  shardstream queue create billing orders --from trim-horizon --max-receives 3`
}

func (c *queueCreateCmd) Run(e *cli.Env, command *kong.Context) error {
	source, from, err := c.source(e, command)
	if err != nil {
		return err
	}
	if !cli.ValidName(c.Name) {
		return cli.Usagef("%s: a queue's name has 1 to 128 letters, digits, _ . or -", c.Name)
	}
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	streamARN, err := c.awaitSource(e, client, source, "queue")
	if err != nil {
		return err
	}
	kind, at := sdk.StartOf(from)
	start := &types.QueueStartingPosition{Type: types.QueueStartingPositionType(kind), Timestamp: at}
	q, err := sdk.CreateQueue(e.Ctx, client, &kinesis.CreateQueueInput{
		QueueName:               &c.Name,
		StreamConfigurationList: []types.QueueStreamConfiguration{{StreamARN: new(streamARN.String()), StartingPosition: start}},
		QueueAttributes:         sdk.QueueAttributes(definition.Queue{VisibilitySeconds: uint32(c.Visibility.Seconds()), MaxReceives: uint32(c.MaxReceives)}),
	}, c.Standby)
	if q != nil {
		err = excuseDenied(e, "queue", err)
	}
	switch {
	case err != nil && strings.Contains(err.Error(), "is in Provisioned mode"):
		return fmt.Errorf("stream %s is provisioned, and a queue needs on-demand mode: run 'shardstream stream mode %[1]s on-demand', "+
			"or start the server with --queues-on-provisioned",
			path.Base(streamARN.Resource))
	case err != nil:
		return err
	}
	details := detailsOf(q)
	details.Standby = c.Standby
	return c.Printf(e, details, "%s", *q.QueueARN)
}

type queueDeleteCmd struct {
	queueFlags
	removalFlags
}

func (queueDeleteCmd) Help() string {
	return `Waits until the queue is gone. This discards the information about which records were acknowledged and which are dead letters.

Examples:
  shardstream queue delete resize`
}

func (c *queueDeleteCmd) Run(e *cli.Env) error {
	q, err := c.find(e)
	if err != nil {
		return err
	}
	return c.remove(e, "queue", *q.QueueName, *q.QueueARN, c.loss(e, q), q.Delete)
}

func (c *queueDeleteCmd) loss(e *cli.Env, q *sdk.Queue) string {
	row := detailsOf(q).queueRow
	loss := fmt.Sprintf("This permanently deletes queue %s at %s, with its acknowledgements and its list of dead letters", row.Name, c.Endpoint)
	if !c.Yes {
		row.loadBacklog(e.Ctx, q.Client())
	}
	if b := row.Backlog; b != nil && !b.Incomplete {
		loss += fmt.Sprintf(". It has %s and %s", text.Plural(b.Visible+b.InFlight, "unacknowledged record"), text.Plural(b.Dead, "dead letter"))
	}
	return loss + ". Stream " + row.Stream + " keeps the records"
}
