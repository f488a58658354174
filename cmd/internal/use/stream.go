// Package use has the commands that work with streams and their records, consumers, queues, channels, mappings and mirrors.
//
// They check flags and print results. Package sdk makes their calls to a gateway.
package use

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// StreamCmd is `shardstream stream`.
type StreamCmd struct {
	Create      streamCreateCmd      `cmd:"" help:"Create a stream."`
	List        streamListCmd        `cmd:"" help:"List the streams with their sizes."`
	Describe    streamDescribeCmd    `cmd:"" help:"Show a stream's size, settings, shards and queues."`
	Delete      streamDeleteCmd      `cmd:"" help:"Delete a stream and its records."`
	Scale       streamScaleCmd       `cmd:"" help:"Change the number of shards."`
	Split       streamSplitCmd       `cmd:"" help:"Split one shard in two."`
	Merge       streamMergeCmd       `cmd:"" help:"Merge two neighbouring shards."`
	Retention   streamRetentionCmd   `cmd:"" help:"Show or change the retention period and the size limit."`
	Trim        streamTrimCmd        `cmd:"" help:"Delete a stream's older records now."`
	Mode        streamModeCmd        `cmd:"" help:"Show or change the capacity mode: on-demand or provisioned."`
	Tags        streamTagsCmd        `cmd:"" aliases:"tag" help:"Show, set and remove tags."`
	Encryption  streamEncryptionCmd  `cmd:"" help:"Show the encryption, or turn it on or off."`
	Compression streamCompressionCmd `cmd:"" help:"Show or change how new records are compressed."`
	RecordSize  streamRecordSizeCmd  `cmd:"" help:"Show or change the maximum record size."`
	Protect     streamProtectCmd     `cmd:"" help:"Protect a stream from deletion."`
	Unprotect   streamUnprotectCmd   `cmd:"" help:"Let clients delete a protected stream again."`
	Fence       streamFenceCmd       `cmd:"" help:"Make streams reject puts, so that another site can take over."`
	Unfence     streamUnfenceCmd     `cmd:"" help:"Let fenced streams accept puts again."`
	Undelete    streamUndeleteCmd    `cmd:"" help:"Bring a deleted stream back."`
	Purge       streamPurgeCmd       `cmd:"" help:"Delete the records of a deleted stream now, and free their disk space."`
}

type streamListCmd struct {
	connect.ClusterFlags
	Deleted bool `env:"-" help:"List the deleted streams that 'shardstream stream undelete' can bring back."`
	JSON    bool `name:"json" help:"Print JSON."`
}

func (streamListCmd) Help() string {
	return `RECORDS and SIZE cover one copy of the retained records, also those in the archive. SIZE is after compression.
'-' means unknown.

Examples:
  shardstream stream list
  shardstream stream list --deleted
  shardstream stream list --broker 10.0.0.1:7070 --json`
}

// streamRow is a stream as --json prints it. A nil field is unknown, because the Kinesis API does not have it.
type streamRow struct {
	Name      string            `json:"name"`
	ID        *uint64           `json:"id"`
	Status    string            `json:"status"`
	Open      int               `json:"openShards"`
	Shards    *int              `json:"shards"`
	Offline   *int              `json:"offlineShards"`
	Retention uint32            `json:"retentionHours"`
	Created   string            `json:"created"`
	Tags      map[string]string `json:"tags"`
	Protected *bool             `json:"protected"`
	Auto      bool              `json:"autoDistribution,omitempty"`
	Mode      string            `json:"mode"`
	*lag.Size                   // absent if unknown

	Compression      string `json:"compression,omitempty"`
	compressionInUse string // empty if unknown
	MirrorOf         string `json:"mirrorOf,omitempty"` // the source of a mirror; set only by 'stream describe'
	MaxBytes         int64  `json:"maxBytes,omitempty"`
	TrimmedBeforeMs  int64  `json:"trimmedBeforeMs,omitempty"`
	FencedMs         int64  `json:"fencedMs,omitempty"`
	StoppedMs        int64  `json:"consumersStoppedMs,omitempty"`
}

func rowOf(s *metadata.Stream) streamRow {
	r := streamRow{
		Name: s.Name, ID: &s.Id, Status: strings.TrimPrefix(metadata.ClientStatus(s.Stream).String(), "STREAM_STATUS_"),
		Shards:  new(int(metadata.NextNumber(s.Shards))),
		Offline: new(0), Retention: s.RetentionHours, Created: text.Time(s.CreatedMs), Tags: metadata.ClientTags(s.Tags), Auto: s.AutoDistribution,
		Protected: &s.Protected, Mode: modeName(s.Mode == pb.StreamMode_STREAM_MODE_ON_DEMAND),
		Compression: metadata.CompressionName(s.Compression), MaxBytes: s.MaxBytes, FencedMs: s.FencedMs,
		TrimmedBeforeMs: metadata.TrimmedBefore(s.Stream), StoppedMs: s.ConsumersStoppedMs,
	}
	if r.Tags == nil {
		r.Tags = map[string]string{}
	}
	for _, shard := range s.Shards {
		if shard.State == pb.ShardState_SHARD_STATE_OPEN {
			r.Open++
		}
		if metadata.IsOffline(shard) {
			*r.Offline++
		}
	}
	return r
}

// rowsWithSizes is like rowOf, but also asks the shards' leaders.
func rowsWithSizes(ctx context.Context, v *health.View, streams ...*metadata.Stream) []streamRow {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // a paused broker must not delay the rest
	defer cancel()
	data, disconnect := v.DataClients()
	defer disconnect()
	sizes := lag.Cluster{Meta: v.Meta, Data: data}.MeasureSizes(ctx, streams...)
	rows := make([]streamRow, len(streams))
	for i, s := range streams {
		rows[i] = rowOf(s)
		rows[i].setSize(sizes[s.Id])
	}
	return rows
}

func (r *streamRow) setSize(size lag.Size) {
	if !size.Partial || size.Records > 0 {
		r.Size = &size
	}
}

func (r streamRow) sizeTexts() (records, bytes string) {
	switch {
	case r.Size == nil:
		return "-", "-"
	case r.Partial:
		return "at least " + text.Count(r.Records), "at least " + text.Bytes(r.Bytes)
	}
	return text.Count(r.Records), text.Bytes(r.Bytes)
}

func (c *streamListCmd) Run(e *cli.Env) error {
	if c.Deleted {
		v, _, err := c.Reach(e, connect.ToOperate)
		if err != nil {
			return err
		}
		return c.printDeleted(e, v.Meta)
	}
	rows, err := c.rows(e)
	if err != nil {
		return err
	}
	if !c.JSON {
		defer noteFenced(e, rows)
	}
	const header = "NAME\tSTATUS\tOPEN SHARDS\tALL SHARDS\tOFFLINE\tRETENTION\tCREATED\tPROTECTED\tRECORDS\tSIZE"
	return cli.PrintList(e, c.JSON, "streams", rows, header, func(w io.Writer, r streamRow) {
		protected := map[string]string{"true": "yes", "false": "no"}[known(r.Protected)]
		records, bytes := r.sizeTexts()
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%dh\t%s\t%s\t%s\t%s\n",
			r.Name, r.Status, r.Open, known(r.Shards), known(r.Offline), r.Retention, r.Created, cli.Dash(protected), records, bytes)
	})
}

func (c *streamListCmd) rows(e *cli.Env) ([]streamRow, error) {
	v, client, err := c.Reach(e, connect.ToRead)
	if err != nil {
		return nil, err
	} else if v == nil {
		return c.askGateway(e, client)
	}
	var streams []*metadata.Stream
	for _, name := range v.Meta.StreamNames() {
		streams = append(streams, v.Meta.StreamByName(name))
	}
	return rowsWithSizes(e.Ctx, v, streams...), nil
}

type streamDescribeCmd struct {
	streamFlags
	Long bool `env:"-" help:"Show each shard's hash keys and parents even if the command reaches the brokers (default on a terminal)."`
	JSON bool `name:"json" help:"Print JSON."`
}

func (streamDescribeCmd) Help() string {
	return `HASH KEYS is a shard's part of all hash keys. If the command reaches the brokers, it shows replicas and offsets,
and adds the hash keys and parents only on a terminal or with --long.

START, HW and END are offsets that the shard leader reports: START is that of the oldest record on its disk. HW is
the high watermark: all in-sync disks have every record below it, and readers see no others. END is the end of the
leader's log. '-' means that the leader did not respond. ARCHIVED appears if the archive has some of the stream's records.

Examples:
  shardstream stream describe orders
  shardstream stream describe orders --json`
}

// shardRow is a shard as --json prints it.
type shardRow struct {
	Shard     string       `json:"shard"`
	State     string       `json:"state"`
	HashRange [2]string    `json:"hashRange"`
	Parents   []string     `json:"parents"`
	Factor    uint32       `json:"replicationFactor"`
	MinInSync uint32       `json:"minInSync"`
	Leader    string       `json:"leader"` // node id; empty if the shard has none
	Offline   bool         `json:"offline"`
	Epoch     uint32       `json:"epoch"`
	InSync    []string     `json:"inSync"`
	Replicas  []replicaRow `json:"replicas"`
	// Acknowledge is "two" while a put needs any two of the in-sync replicas, and otherwise "all".
	Acknowledge string   `json:"acknowledge"`
	Archived    []uint64 `json:"archived,omitempty"` // the first offset in the archive, and the offset after the last
	// These fields are absent if the leader did not answer.
	Start *uint64 `json:"start,omitempty"`
	HW    *uint64 `json:"highWatermark,omitempty"`
	End   *uint64 `json:"end,omitempty"`
}

type replicaRow struct {
	ID     uint64 `json:"id"`
	Node   string `json:"node"`
	State  string `json:"state"`
	InSync bool   `json:"inSync"`
	// The leader reports these fields for its followers.
	DurableEnd *uint64 `json:"durableEnd,omitempty"`
	CatchingUp bool    `json:"catchingUp,omitempty"`
	Remaining  uint64  `json:"remainingBytes,omitempty"`
	Total      uint64  `json:"totalBytes,omitempty"`
}

func (c *streamDescribeCmd) Run(e *cli.Env) error {
	v, client, err := c.Reach(e, connect.ToRead)
	if err != nil {
		return err
	} else if v == nil {
		return c.askGateway(e, client)
	}
	s, err := streamIn(v, c.Name)
	if err != nil {
		return err
	}
	v.AskNodes(e.Ctx, &pb.NodeStatusRequest{Replicas: true, StreamId: s.Id})
	rows, queues := shardRows(v, s), streamQueueRows(e.Ctx, v, s)
	keys := dataKeyRows(v.Meta.Cluster, s.Stream, time.Now())
	row, limits := rowsWithSizes(e.Ctx, v, s)[0], streamLimits{s.FindDataKey(s.DataKey).GetKeyId(), int64(s.MaxRecordKib) << 10}
	row.MirrorOf = s.Mirror.GetSource()
	if s.MaxBytes != metadata.SizeLimit(s.Stream) {
		noteWaitingLimit(e, s.Name, s.MaxBytes)
	}
	return cli.JSONFlag{JSON: c.JSON}.Print(e, struct {
		streamRow
		streamLimits
		ARN       string            `json:"arn"`
		DataKeys  []dataKeyRow      `json:"dataKeys"`
		ShardList []shardRow        `json:"shardList"`
		Queues    []*streamQueueRow `json:"queues"`
	}{row, limits, stream.ARN("kinesis", c.Region, v.Meta.Cluster.GetAccountId(), "stream/"+s.Name), keys, rows, queues}, func(w io.Writer) {
		printStreamHead(w, row, limits)
		printDataKeys(w, keys)
		printShards(w, rows, c.Long || text.IsTerminal(e.Stdout))
		printStreamQueues(w, queues)
	})
}

// streamIn returns the stream with a name or an ARN.
func streamIn(v *health.View, name string) (*metadata.Stream, error) {
	if s := v.Meta.StreamByName(nameIn(v, name)); s != nil {
		return s, nil
	}
	return nil, fmt.Errorf("there is no stream %s (see 'shardstream stream list')", name)
}

func shardRows(v *health.View, s *metadata.Stream) []shardRow {
	rows := []shardRow{}
	leaders := v.Leaders()
	for _, shard := range s.Shards {
		keys := metadata.HashRange(shard)
		r := shardRow{
			HashRange: [2]string{keys.Start.String(), keys.End.String()},
			Shard:     stream.ShardName(shard.Number), State: strings.ToLower(strings.TrimPrefix(shard.State.String(), "SHARD_STATE_")),
			Factor:    shard.ReplicationFactor,
			MinInSync: shard.MinInSync, Leader: metadata.LeaderNode(shard), Offline: metadata.IsOffline(shard), Epoch: shard.Epoch,
			InSync: []string{}, Parents: []string{}, Replicas: []replicaRow{},
			Acknowledge: health.Acknowledge(shard.Spare > 0),
		}
		for _, p := range shard.Parents {
			r.Parents = append(r.Parents, stream.ShardName(p))
		}
		if start, end := shard.Archive.GetStart(), metadata.ArchivedEnd(shard); start < end {
			r.Archived = []uint64{start, end}
		}
		report := leaders[shard.Leader]
		if report != nil {
			r.Start, r.HW, r.End = new(report.Start), new(report.HighWatermark), new(report.End)
		}
		for _, replica := range shard.Replicas {
			row := replicaRow{
				ID: replica.Id, Node: replica.NodeId, InSync: slices.Contains(shard.InSync, replica.Id),
				State: health.ReplicaState(replica.State),
			}
			if row.InSync {
				r.InSync = append(r.InSync, replica.NodeId)
			}
			for _, f := range report.GetFollowers() {
				if f.ReplicaId == replica.Id {
					row.DurableEnd = new(f.DurableEnd)
					row.CatchingUp, row.Remaining, row.Total = f.CatchingUp, f.RemainingBytes, f.TotalBytes
				}
			}
			r.Replicas = append(r.Replicas, row)
		}
		rows = append(rows, r)
	}
	return rows
}

func printStreamHead(w io.Writer, s streamRow, limits streamLimits) {
	title := s.Name
	if s.ID != nil {
		title += fmt.Sprintf(" (id %d)", *s.ID)
	}
	fmt.Fprintf(w, "stream %s: %s, %d of %s open, retention %d h, created %s\n", title, s.Status,
		s.Open, text.Plural(*s.Shards, "shard"), s.Retention, s.Created)
	if records, bytes := s.sizeTexts(); s.Size != nil {
		fmt.Fprintf(w, "records: %s, size: %s, ", records, bytes)
	}
	fmt.Fprintf(w, "mode: %s, record size: up to %s, encryption: %s\n",
		s.Mode, values.FormatSize(limits.MaxRecord), cell(cmp.Or(limits.KeyID, "off")))
	printCompression(w, s, limits.KeyID != "")
	if s.MaxBytes > 0 {
		fmt.Fprintln(w, "size limit:", values.FormatSize(s.MaxBytes))
	}
	if s.TrimmedBeforeMs > 0 {
		fmt.Fprintln(w, "trimmed before:", text.Time(s.TrimmedBeforeMs))
	}
	if len(s.Tags) > 0 {
		fmt.Fprintln(w, "tags:", strings.Join(tagTexts(s.Tags), ", "))
	}
	fmt.Fprintln(w)
	if s.Protected != nil && *s.Protected {
		cli.Advisef(w, "protected: DeleteStream fails until you run 'shardstream stream unprotect %s'\n\n", s.Name)
	}
	if s.FencedMs != 0 {
		cli.Advisef(w, "fenced since %s: puts fail until you run 'shardstream stream unfence %s'\n\n", text.Time(s.FencedMs), s.Name)
	}
	if s.StoppedMs != 0 {
		fmt.Fprintf(w, "the fence has stopped its mappings, queues and channels since %s\n\n", text.Time(s.StoppedMs))
	}
	if s.MirrorOf != "" {
		cli.Advisef(w, "mirror of %s: read-only until its promotion; see 'shardstream mirror status %s'\n\n", cell(s.MirrorOf), s.Name)
	}
	if s.Auto {
		fmt.Fprint(w, "record distribution AUTO: gateways spread the records evenly, whatever their keys\n\n")
	}
}

func printShards(table io.Writer, rows []shardRow, long bool) {
	header := "SHARD\tSTATE\tLEADER\tEPOCH\tIN SYNC\tOTHERS\tSTART\tHW\tEND"
	archives := slices.ContainsFunc(rows, func(r shardRow) bool { return r.Archived != nil })
	if archives {
		header += "\tARCHIVED"
	}
	if long {
		header += "\tHASH KEYS\tPARENTS"
	}
	fmt.Fprintln(table, header)
	for _, r := range rows {
		leader := r.Leader
		if r.Offline {
			leader = "OFFLINE"
		}
		var others []string
		for _, replica := range r.Replicas {
			switch {
			case replica.CatchingUp:
				others = append(others, fmt.Sprintf("%s (%s left)", replica.Node, text.Bytes(replica.Remaining)))
			case !replica.InSync:
				others = append(others, fmt.Sprintf("%s (%s)", replica.Node, replica.State))
			}
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s", r.Shard, r.State, cli.Dash(leader), r.Epoch,
			inSyncText(r.InSync, r.Acknowledge), cli.Dash(strings.Join(others, ", ")), known(r.Start), known(r.HW), known(r.End))
		if r.Archived != nil {
			fmt.Fprintf(table, "\t%d-%d", r.Archived[0], r.Archived[1]-1)
		} else if archives {
			fmt.Fprint(table, "\t-")
		}
		if long {
			fmt.Fprintf(table, "\t%s\t%s", hashShare(r.HashRange), cli.Dash(strings.Join(r.Parents, ",")))
		}
		fmt.Fprintln(table)
	}
}

func inSyncText(nodes []string, acknowledge string) string {
	if acknowledge == "two" {
		return strings.Join(nodes, ",") + " (any two)"
	}
	return cli.Dash(strings.Join(nodes, ","))
}

// known returns a value as text, or "-" for nil.
func known[T any](value *T) string {
	if value == nil {
		return "-"
	}
	return fmt.Sprint(*value)
}

// dataKeyRow is a data key of a stream as --json prints it. An operator must keep the wrapping key
// until the time in Needed.
type dataKeyRow struct {
	ID      uint32 `json:"id"`
	KeyID   string `json:"keyId"` // of the wrapping key
	Created string `json:"created"`
	Retired string `json:"retired,omitempty"`     // absent while the key is in use
	Needed  string `json:"neededUntil,omitempty"` // Retired plus the retention, keyMargin and outages; absent while the key is in use
}

// keyMargin covers puts in flight and brokers that lag behind. The metadata uses the same
// margin.
const keyMargin = 24 * time.Hour

func dataKeyRows(c *pb.ClusterInfo, s *pb.Stream, now time.Time) []dataKeyRow {
	rows := []dataKeyRow{}
	for _, k := range s.DataKeys {
		r := dataKeyRow{ID: k.Id, KeyID: k.KeyId, Created: text.Time(k.CreatedMs)}
		if k.RetiredMs != 0 {
			needed := time.Duration(s.RetentionHours)*time.Hour + keyMargin
			r.Retired, r.Needed = text.Time(k.RetiredMs), text.Time(metadata.AddUptime(c, k.RetiredMs, needed, now.UnixMilli()))
		}
		rows = append(rows, r)
	}
	return rows
}

func printDataKeys(w io.Writer, rows []dataKeyRow) {
	for _, r := range rows {
		if r.Retired == "" {
			fmt.Fprintf(w, "data key %d, wrapped by %s: in use since %s\n", r.ID, r.KeyID, r.Created)
		} else {
			fmt.Fprintf(w, "data key %d, wrapped by %s: used until %s, needed until %s\n", r.ID, r.KeyID, r.Retired, r.Needed)
		}
	}
	if slices.ContainsFunc(rows, func(r dataKeyRow) bool { return r.Retired != "" }) {
		fmt.Fprintln(w, "An outage or a longer retention postpones these dates. Backups need their keys for as long as they exist.")
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
	}
}
