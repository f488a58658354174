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
	if n := int(aws.ToInt32(s.ConsumerCount)); n > 0 && !c.WithConsumers { // the endpoint's error would name a field of the API
		return fmt.Errorf("stream %s has %s: add --with-consumers", name, text.Plural(n, "fan-out consumer"))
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
	if err := s.Delete(e.Ctx, c.WithConsumers); err != nil {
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
