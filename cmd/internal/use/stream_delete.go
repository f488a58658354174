package use

import (
	"fmt"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

type streamDeleteCmd struct {
	settingFlags
	WithConsumers bool `env:"-" help:"Also delete the stream's registered fan-out consumers."`
	cli.ConfirmFlag
}

func (streamDeleteCmd) Help() string {
	return `Asks for the stream's name, deletes the stream, and waits until the name is free. Delete the stream's queues and
channels first; its mappings go with it. Brokers keep a deleted stream for their --keep-deleted, so that an operator can
undelete it: by default for 24 hours, but not in 'shardstream dev'.

Examples:
  shardstream stream delete orders
  shardstream stream delete orders --with-consumers --yes`
}

func (c *streamDeleteCmd) Run(e *cli.Env) error {
	s, err := c.find(e)
	if err != nil {
		return err
	}
	name := *s.StreamName
	if obstacles := c.obstacles(e, s); len(obstacles) > 0 {
		return fmt.Errorf("can't delete stream %s: it %s", name, strings.Join(obstacles, "; it "))
	}
	records := "all its records"
	if !c.Yes {
		sizes, _ := sdk.StreamSizes(e.Ctx, s.Client(), name) // the question works without a size
		if size, ok := sizes[name]; ok && !size.Partial {
			records = control.AmountText(size)
		}
	}
	var mappings string
	if c.Endpoint != "aws" { // AWS keeps them
		all, _ := sdk.ListMappings(e.Ctx, s.Client(), name) // the deletion works without the list
		var functions []string
		for _, m := range all {
			functions = append(functions, m.Function())
		}
		mappings = andMappings(functions)
	}
	if err := c.Confirm(e, fmt.Sprintf("This deletes stream %s at %s, with %s%s", name, c.Endpoint, records, mappings), name); err != nil {
		return err
	}
	if err := waitFor(e, "deleting stream "+name, func() error { return s.Delete(e.Ctx, c.WithConsumers) }); err != nil {
		return err
	}
	return c.Print(e, map[string]any{"name": name, "arn": *s.StreamARN, "status": "DELETED"}, func(w io.Writer) {
		fmt.Fprintf(w, "deleted stream %s%s\n", name, mappings)
		if c.Endpoint != "aws" {
			cli.Advisef(w, "If the cluster keeps deleted streams (--keep-deleted), an operator can undo this: shardstream stream undelete %s\n", name)
		}
	})
}

// andMappings continues a sentence about a stream with the functions of its mappings. It returns "" if there are none.
func andMappings(functions []string) string {
	const shown = 5
	if len(functions) == 0 {
		return ""
	}
	names := strings.Join(functions[:min(len(functions), shown)], ", ")
	if len(functions) > shown {
		names += ", ..."
	}
	return fmt.Sprintf(" and its %s (%s)", text.Plural(len(functions), "mapping"), names)
}

// obstacles returns all that prevents the deletion, each with its cure. The endpoint would name only the first.
func (c *streamDeleteCmd) obstacles(e *cli.Env, s *sdk.Stream) (list []string) {
	if overview, _ := s.Overview(e.Ctx); overview.Protected { // without an overview, the deletion itself fails
		list = append(list, fmt.Sprintf("is protected (an operator can run 'shardstream stream unprotect %s')", *s.StreamName))
	}
	add := func(count *int32, noun string, names []string, cure string) {
		if n := int(aws.ToInt32(count)); n > 0 {
			list = append(list, fmt.Sprintf("has %s (%s)", strings.TrimSuffix(text.Plural(n, noun)+": "+strings.Join(names, ", "), ": "), cure))
		}
	}
	queues, channels, consumers := s.Dependants(e.Ctx)
	add(s.QueueCount, "queue", queues, "run 'shardstream queue delete NAME'")
	add(s.ChannelCount, "channel", channels, "run 'shardstream channel delete NAME'")
	if !c.WithConsumers {
		add(s.ConsumerCount, "fan-out consumer", consumers, "add --with-consumers")
	}
	return list
}
