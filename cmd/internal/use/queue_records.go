package use

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// printDelivery prints a record as a line of JSON, with tail's names for the fields that both have.
func printDelivery(w io.Writer, r sdk.QueueRecord) error {
	j := struct {
		RecordID      string    `json:"recordId"`
		PartitionKey  *string   `json:"partitionKey,omitempty"`
		Arrival       time.Time `json:"arrival"`
		ReceiveCount  int32     `json:"receiveCount"`
		Data          *string   `json:"data,omitempty"`
		DataBase64    []byte    `json:"dataBase64,omitempty"`
		ReceiptHandle string    `json:"receiptHandle"`
	}{*r.RecordId, r.PartitionKey, r.ApproximateArrivalTimestamp.UTC(), *r.ReceiveCount, nil, r.Data, *r.ReceiptHandle}
	if utf8.Valid(r.Data) {
		j.Data, j.DataBase64 = new(string(r.Data)), nil
	}
	return cli.PrintLine(w, j)
}

type queueReceiveCmd struct {
	queueFlags
	Count int           `short:"n" aliases:"limit" default:"1" placeholder:"N" want:"1 to 10" help:"Receive up to N records, 1 to 10 (${default})."`
	Wait  time.Duration `default:"5s" want:"whole seconds from 1s to 20s" help:"How long to wait for the first record, 1s to 20s."`
	Ack   bool          `env:"-" help:"Acknowledge each record after printing it."`
	JSON  bool          `name:"json" help:"Print a line of JSON for each record, with its id, key and receipt handle."`
}

func (queueReceiveCmd) Help() string {
	return `Makes one receive, as a worker does. Without --ack, the records are redelivered after the queue's visibility timeout, and the
delivery counts towards the queue's --max-receives. To look at records without side effects, use 'shardstream tail'.
A terminal gets control characters as escapes, and a pipe gets the exact bytes.

Examples:
  shardstream queue receive resize --ack
  shardstream queue receive resize -n 10 --json`
}

func (c *queueReceiveCmd) Run(e *cli.Env) error {
	q, err := c.open(e)
	if err != nil {
		return err
	}
	records, err := q.Receive(e.Ctx, c.Count, c.Wait, 0)
	if err == nil && len(records) == 0 {
		fmt.Fprintf(e.Stderr, "no record was visible within %v\n", c.Wait)
		err = q.CheckReadable(e.Ctx)
	}
	for _, r := range records {
		switch {
		case c.JSON:
			err = printDelivery(e.Stdout, r)
		case text.IsTerminal(e.Stdout):
			_, err = fmt.Fprintln(e.Stdout, text.Printable(r.Data))
		default:
			_, err = fmt.Fprintf(e.Stdout, "%s\n", r.Data)
		}
		if err == nil && c.Ack {
			err = q.Acknowledge(e.Ctx, r)
		}
		if err != nil {
			break
		}
	}
	return err
}

type queueDeadLettersCmd struct {
	queueFlags
	Count *int `short:"n" aliases:"limit" placeholder:"N" want:"1 to 100000" help:"Stop after N dead letters (default: all)."`
	JSON  bool `name:"json" help:"Print a line of JSON for each dead letter, with all of its data."`
}

func (queueDeadLettersCmd) Help() string {
	return `A record becomes a dead letter when its last delivery fails or times out. It expires with the stream's
retention. This command hides the dead letters from other readers while it runs, and adds 1 to their receive counts.

Examples:
  shardstream queue dead-letters resize
  shardstream queue dead-letters resize --json | jq -r .data`
}

func (c *queueDeadLettersCmd) Run(e *cli.Env) error {
	q, err := c.open(e)
	if err != nil {
		return err
	}
	table := cli.NewTable(e.Stdout)
	limit := aws.ToInt(c.Count)
	var printed int
	var printErr error
	_, err = q.ScanDeadLetters(e.Ctx, func(r sdk.QueueRecord) (restore, stop bool) {
		printed++
		if c.JSON {
			printErr = printDelivery(e.Stdout, r)
		} else {
			if printed == 1 {
				fmt.Fprintln(table, "ID\tARRIVED\tKEY\tDATA")
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", *r.RecordId, text.Time(r.ApproximateArrivalTimestamp.UnixMilli()),
				excerpt(aws.ToString(r.PartitionKey)), excerpt(string(r.Data)))
		}
		return false, printed == limit || printErr != nil
	})
	switch err := cmp.Or(err, printErr, table.Flush()); {
	case err != nil:
		return err
	case printed == 0:
		fmt.Fprintln(e.Stderr, "no visible dead letters")
	case printed == limit:
		fmt.Fprintf(e.Stderr, "stopped at --count %d; there may be more\n", limit)
	}
	return nil
}

// excerpt returns the beginning of s, quoted so that it is safe for a terminal.
func excerpt(s string) string {
	const most = 40
	if utf8.RuneCountInString(s) > most {
		return fmt.Sprintf("%.*q...", most, s)
	}
	return fmt.Sprintf("%q", s)
}

type queueRestoreCmd struct {
	queueFlags
	IDs []string `arg:"" name:"id" optional:"" help:"Record ids, as 'queue dead-letters' prints them."`
	All bool     `env:"-" help:"Restore all dead letters, up to 100,000 in one run."`
	cli.JSONFlag
}

func (queueRestoreCmd) Help() string {
	return `A restored record is visible at once, and its receive count starts again. Fix the cause of its failure first.

Examples:
  shardstream queue restore resize --all
  shardstream queue restore resize 5d41402abc4b2a76b9719d911017c592`
}

func (c *queueRestoreCmd) Run(e *cli.Env) error {
	if c.All == (len(c.IDs) > 0) {
		return cli.Usagef("give either record ids or --all")
	}
	q, err := c.open(e)
	if err != nil {
		return err
	}
	missing := c.IDs
	restored, err := q.ScanDeadLetters(e.Ctx, func(r sdk.QueueRecord) (restore, stop bool) {
		before := len(missing)
		missing = slices.DeleteFunc(missing, func(id string) bool { return id == *r.RecordId })
		return c.All || len(missing) < before, !c.All && len(missing) == 0
	})
	err = cmp.Or(err, c.Printf(e, map[string]int{"restored": restored}, "%s restored", text.Plural(restored, "dead letter")))
	if err == nil && len(missing) > 0 {
		return fmt.Errorf("not among the visible dead letters: %s", strings.Join(missing, " "))
	}
	return err
}
