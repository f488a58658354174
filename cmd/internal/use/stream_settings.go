package use

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/control"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
	"shardstream/internal/values"
	"shardstream/stream"
)

// settingsRow is a stream after a change, as --json prints it. It uses the names of control.Stream.
type settingsRow struct {
	Name      string `json:"name"`
	ARN       string `json:"arn"`
	Status    string `json:"status"`
	Open      int    `json:"openShards"`
	Retention uint32 `json:"retentionHours"`
	Mode      string `json:"mode"`
	control.Limits
}

func settingsRowOf(s *sdk.Stream) settingsRow {
	r, limits := control.StreamInKinesis(s)
	return settingsRow{Name: r.Name, ARN: *s.StreamARN, Status: r.Status, Open: r.Open, Retention: r.Retention, Mode: r.Mode, Limits: limits}
}

// settingFlags serve the commands that show one setting of a stream, or change it.
type settingFlags struct {
	streamFlags
	cli.JSONFlag
}

// showOrSet runs change if a new value is given, and prints the stream's name followed by describe's text.
func (f *settingFlags) showOrSet(e *cli.Env, value string, change func(*sdk.Stream) error, describe func(settingsRow) string) error {
	s, err := f.find(e)
	if err == nil && value != "" {
		err = change(s)
	}
	if err != nil {
		return err
	}
	row := settingsRowOf(s)
	return f.Printf(e, row, "stream %s %s", row.Name, describe(row))
}

func retentionText(hours int) string {
	if hours > stream.HoursPerYear && hours%stream.HoursPerYear == 0 {
		return text.Plural(hours/stream.HoursPerYear, "year")
	}
	if hours > 24 && hours%24 == 0 {
		return text.Plural(hours/24, "day")
	}
	return text.Plural(hours, "hour")
}

type streamModeCmd struct {
	settingFlags
	Mode string `arg:"" optional:"" help:"on-demand or provisioned."`
}

func (streamModeCmd) Help() string {
	return `An on-demand stream splits and merges its shards as the load changes. In a provisioned stream, you choose the shards.
A change of the mode keeps the shards.

Examples:
  shardstream stream mode orders
  shardstream stream mode orders on-demand`
}

func (c *streamModeCmd) Run(e *cli.Env) error {
	mode, known := map[string]types.StreamMode{
		"": "", "on-demand": types.StreamModeOnDemand, "ondemand": types.StreamModeOnDemand, "provisioned": types.StreamModeProvisioned,
	}[values.Word(c.Mode)]
	if !known {
		return cli.Usagef("%s: want on-demand or provisioned", c.Mode)
	}
	return c.showOrSet(e, string(mode), func(s *sdk.Stream) error { return s.SetMode(e.Ctx, mode) },
		func(r settingsRow) string { return fmt.Sprintf("is %s, with %s", r.Mode, text.Plural(r.Open, "shard")) })
}

type streamEncryptionCmd struct {
	settingFlags
	State string `arg:"" optional:"" help:"on or off."`
	KeyID string `name:"key-id" env:"-" placeholder:"KEY" help:"With on: the id, alias or ARN of the key (default: the stream's current key, or alias/aws/kinesis)."`
}

func (streamEncryptionCmd) Help() string {
	return `A change affects only later records. Each 'on' creates a new data key, so repeat it to rotate the key.

Examples:
  shardstream stream encryption orders
  shardstream stream encryption orders on --key-id alias/orders
  shardstream stream encryption orders off`
}

func (c *streamEncryptionCmd) Run(e *cli.Env) error {
	state := values.Word(c.State)
	switch {
	case state != "" && state != "on" && state != "off":
		return cli.Usagef("%s: want on or off", c.State)
	case c.KeyID != "" && state != "on":
		return cli.Usagef("--key-id goes with on")
	}
	return c.showOrSet(e, state, func(s *sdk.Stream) error {
		if state == "off" {
			return s.StopEncryption(e.Ctx)
		}
		if err := s.Encrypt(e.Ctx, cmp.Or(c.KeyID, aws.ToString(s.KeyId), "alias/aws/kinesis")); err != nil {
			return err
		}
		overview, _ := s.Overview(e.Ctx) // AWS and gateways without a console do not report it
		warnOfSizes(e, *s.StreamName, overview.Compression)
		return nil
	}, func(r settingsRow) string {
		if r.KeyID == "" {
			return "does not encrypt new records"
		}
		return "encrypts new records with " + cli.Cell(r.KeyID)
	})
}

type streamRecordSizeCmd struct {
	settingFlags
	Size string `arg:"" optional:"" help:"The maximum record size, from 1MiB to 10MiB in whole KiB."`
}

func (streamRecordSizeCmd) Help() string {
	return `A change affects only later puts.

Examples:
  shardstream stream record-size orders
  shardstream stream record-size orders 4MiB`
}

func (c *streamRecordSizeCmd) Run(e *cli.Env) error {
	size, err := values.Size(c.Size)
	if c.Size != "" && (err != nil || size%1024 != 0 || size < 1<<20 || size > 10<<20) {
		return cli.Usagef("%s: want whole KiB from 1MiB to 10MiB, such as 4MiB or 1536KiB", c.Size)
	}
	return c.showOrSet(e, c.Size, func(s *sdk.Stream) error { return s.SetMaxRecordSize(e.Ctx, int32(size>>10)) },
		func(r settingsRow) string { return "takes records of up to " + values.FormatSize(r.MaxRecord) })
}

type streamTagsCmd struct {
	settingFlags
	Tags   []string `arg:"" name:"key=value" optional:"" sep:"none" help:"Tags to add or change."`
	Remove []string `env:"-" sep:"none" placeholder:"KEY" help:"Remove the tag with this key. Repeatable."`
}

func (streamTagsCmd) Help() string {
	return `Prints all tags after the change.

Examples:
  shardstream stream tags orders
  shardstream stream tags orders team=billing 'cost centre=47 11' --remove owner`
}

func (c *streamTagsCmd) Run(e *cli.Env) error {
	set := make(map[string]string)
	for _, tag := range c.Tags {
		key, value, ok := strings.Cut(tag, "=")
		if !ok || key == "" {
			return cli.Usagef("%q: want KEY=VALUE, or --remove KEY", tag)
		} else if slices.Contains(c.Remove, key) {
			return cli.Usagef("can't both set and remove the tag %q", key)
		}
		set[key] = value
	}
	s, err := c.find(e)
	if err != nil {
		return err
	}
	if err := s.ChangeTags(e.Ctx, set, c.Remove); err != nil {
		return err
	}
	tags, err := s.Tags(e.Ctx)
	if err != nil {
		return err
	}
	return c.Print(e, map[string]any{"name": *s.StreamName, "tags": tags}, func(w io.Writer) {
		if len(tags) == 0 {
			fmt.Fprintln(w, "no tags")
		}
		for _, tag := range tagTexts(tags) {
			fmt.Fprintln(w, tag)
		}
	})
}

// tagTexts returns KEY=VALUE for each tag, sorted.
func tagTexts(tags map[string]string) (list []string) {
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		list = append(list, text.Printable([]byte(key+"="+tags[key])))
	}
	return list
}
