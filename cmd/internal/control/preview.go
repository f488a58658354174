package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// Before a trim, a size limit or a shorter retention deletes records, a preview tells the user how many, and which consumers
// have not finished them.

// WarnOfLosses prints the warnings of a preview, and returns the names of the affected consumers.
func WarnOfLosses(e *cli.Env, c Cluster, p *lag.Preview) (names []string) {
	if p.Problem != "" {
		fmt.Fprintln(e.Stderr, "warning: can't check all consumers:", p.Problem)
	}
	if c.IsRestricted(e.Ctx) {
		fmt.Fprintln(e.Stderr, "warning: your access key may not see all consumers of this stream")
	}
	if p.MirrorBehind {
		fmt.Fprintln(e.Stderr, "warning: the mirror may not have copied all records before that time yet, and keeps those that it copies later")
	}
	names = []string{}
	for _, a := range p.Consumers {
		names = append(names, a.Name)
		fmt.Fprintf(e.Stderr, "warning: %s (%s) %s\n", text.Printable([]byte(a.Name)), a.Kind, lossText(a))
	}
	return names
}

func lossText(a lag.Affected) string {
	var losses []string
	switch {
	case a.Records > 0 && a.AtMost:
		losses = append(losses, "loses unread records: up to "+text.Count(a.Records))
	case a.Records > 0:
		losses = append(losses, "loses unread records: "+text.Count(a.Records))
	}
	if a.Unknown {
		losses = append(losses, "may lose unread records where its position is unknown")
	}
	if a.DeadLetters > 0 {
		losses = append(losses, "may lose "+text.Plural(a.DeadLetters, "dead letter"))
	}
	return strings.Join(losses, ", and ")
}

// AmountsText returns a sentence that says how much a deletion removes.
func AmountsText(p *lag.Preview, d lag.Deletion) string {
	has := "The stream has " + AmountText(p.Size)
	switch {
	case p.Size.Partial && p.Size.Records == 0:
		return "The stream's size is unknown"
	case p.Deleted.Partial && p.Deleted.Records == 0:
		return has + ", and it is unknown how many of them this deletes"
	case p.Deleted.Records == 0:
		return has + ", and this deletes none now"
	case d.MaxBytes > 0 && !p.Deleted.Partial:
		return has + ", and this deletes about " + AmountText(p.Deleted) + " now"
	}
	return has + ", and this deletes " + AmountText(p.Deleted) + " now"
}

// AmountText returns a number of records with their size.
func AmountText(s lag.Size) string {
	amount := fmt.Sprintf("%s (%s)", text.Plural(s.Records, "record"), text.Bytes(s.Bytes))
	if s.Partial {
		return "at least " + amount
	}
	return amount
}

// Preview implements Cluster.
func (g Gateway) Preview(ctx context.Context, s *Target, d lag.Deletion) *lag.Preview {
	p := new(lag.Preview)
	if err := sdk.CallConsole(ctx, g.Client, http.MethodPost, streamRoute(s.Name, "deletion-preview"), d, p); err != nil {
		return g.estimate(ctx, s, d)
	}
	return p
}

// lagSlack allows for the age of a lag measurement, so that a consumer near the boundary counts as losing records.
const lagSlack = 2 * time.Second

// estimate stands in for a preview if the access key may not ask for one, or if the request has failed. It can't count the
// deleted records. It assumes that a consumer loses up to all of its unread records if its lag reaches the age from which
// records are deleted.
func (g Gateway) estimate(ctx context.Context, s *Target, d lag.Deletion) *lag.Preview {
	p := &lag.Preview{Size: lag.Size{Partial: true}, Deleted: lag.Size{Partial: true}}
	if sizes, err := sdk.StreamSizes(ctx, g.Client, s.Name); err == nil {
		p.Size = sizes[s.Name]
	}
	if d.MaxBytes > 0 && !p.Size.Partial && p.Size.LimitBytes() <= uint64(d.MaxBytes) {
		return &lag.Preview{Size: p.Size}
	}
	age := time.Duration(d.RetentionHours) * time.Hour // a size limit can delete records of any age
	if d.BeforeMs != 0 {
		age = time.Since(time.UnixMilli(d.BeforeMs))
	}
	consumers, err := g.readers(ctx, s)
	if err != nil {
		p.Problem = err.Error()
	}
	for _, n := range consumers {
		a := lag.Affected{Name: n.Name, Kind: n.Kind, AtMost: true, Unknown: n.Lag == nil || n.UnknownShards > 0, DeadLetters: n.DeadLetters}
		if n.Lag != nil && n.Lag.Seconds >= (age-lagSlack).Seconds() {
			a.Records = n.Lag.Records
		}
		if a.MayLose() {
			p.Consumers = append(p.Consumers, a)
		}
	}
	return p
}

// readers asks the gateway for the stream's consumers. After an error, the list is incomplete.
func (g Gateway) readers(ctx context.Context, s *Target) ([]*lag.Consumer, error) {
	list, _, err := sdk.ListConsumers(ctx, g.Client, s.Name)
	unlisted := aws.ToInt32(s.described.ChannelCount)
	for _, n := range list {
		if n.Kind == lag.ChannelKind {
			unlisted--
		}
	}
	if unlisted > 0 {
		err = errors.Join(err, errors.New("the stream has channels that the gateway does not list for you"))
	}
	return list, err
}
