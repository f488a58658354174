package use

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// preview warns about each consumer that a deletion may cost records. It returns a sentence with the amounts, to append
// to the question, and the consumers' names.
func (s *trimTarget) preview(e *cli.Env, d lag.Deletion) (amounts string, names []string) {
	p := s.measure(e, d)
	return ". " + amountsText(p, d), s.warnOfLosses(e, p)
}

// warnOfLosses prints the warnings of a preview, and returns the names of the affected consumers.
func (s *trimTarget) warnOfLosses(e *cli.Env, p *lag.Preview) (names []string) {
	if p.Problem != "" {
		fmt.Fprintln(e.Stderr, "warning: can't check all consumers:", p.Problem)
	}
	if s.client != nil && sdk.IsRestricted(e.Ctx, s.client) {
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

func amountsText(p *lag.Preview, d lag.Deletion) string {
	has := "The stream has " + amountText(p.Size)
	switch {
	case p.Size.Partial && p.Size.Records == 0:
		return "The stream's size is unknown"
	case p.Deleted.Partial && p.Deleted.Records == 0:
		return has + ", and it is unknown how many of them this deletes"
	case p.Deleted.Records == 0:
		return has + ", and this deletes none now"
	case d.MaxBytes > 0 && !p.Deleted.Partial:
		return has + ", and this deletes about " + amountText(p.Deleted) + " now"
	}
	return has + ", and this deletes " + amountText(p.Deleted) + " now"
}

func amountText(s lag.Size) string {
	amount := fmt.Sprintf("%s (%s)", text.Plural(s.Records, "record"), text.Bytes(s.Bytes))
	if s.Partial {
		return "at least " + amount
	}
	return amount
}

func (s *trimTarget) measure(e *cli.Env, d lag.Deletion) *lag.Preview {
	if s.view != nil {
		data, disconnect := s.view.DataClients()
		defer disconnect()
		return lag.Cluster{Meta: s.view.Meta, Data: data}.Preview(e.Ctx, s.view.Meta.Stream(s.id), d, time.Now().UnixMilli())
	}
	if p, err := s.stream.PreviewDeletion(e.Ctx, d); err == nil {
		return p
	}
	return s.estimate(e, d)
}

// lagSlack covers the age of a measurement, so that a doubt counts as a loss.
const lagSlack = 2 * time.Second

// estimate stands in for a preview if the gateway is too old for one, or if the access key may not ask for one.
func (s *trimTarget) estimate(e *cli.Env, d lag.Deletion) *lag.Preview {
	p := &lag.Preview{Size: lag.Size{Partial: true}, Deleted: lag.Size{Partial: true}}
	if sizes, err := sdk.StreamSizes(e.Ctx, s.client, s.Name); err == nil {
		p.Size = sizes[s.Name]
	}
	if d.MaxBytes > 0 && !p.Size.Partial && p.Size.Bytes <= uint64(d.MaxBytes) {
		return &lag.Preview{Size: p.Size}
	}
	age := time.Duration(d.RetentionHours) * time.Hour // a size limit can delete records of any age
	if d.BeforeMs != 0 {
		age = time.Since(time.UnixMilli(d.BeforeMs))
	}
	consumers, err := s.consumers(e)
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

// consumers asks the gateway for the stream's consumers and channels. After an error, the list is incomplete.
func (s *trimTarget) consumers(e *cli.Env) ([]*lag.Consumer, error) {
	list, _, err := sdk.ListConsumers(e.Ctx, s.client, s.Name)
	_, channels, _ := s.stream.Dependants(e.Ctx)
	if len(channels) < int(aws.ToInt32(s.stream.ChannelCount)) {
		err = errors.Join(err, errors.New("the stream has channels that the gateway does not list for you"))
	}
	for _, name := range channels {
		if ch, failed := sdk.FindChannel(e.Ctx, s.client, name); failed == nil {
			list = append(list, ch.Progress.AsConsumer(name, s.Name))
		} else {
			err = errors.Join(err, failed)
		}
	}
	return list, err
}
