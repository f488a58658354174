package use

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/input"
	"shardstream/internal/text"
)

// A dry run shows this many records, and this many characters of each.
const (
	previewRecords = 5
	previewLength  = 1000
)

// defaultRecordLimit is the maximum record size of a new stream, in bytes.
const defaultRecordLimit = 1 << 20

// A putPreview is the result of put --dry-run.
type putPreview struct {
	Stream  string          `json:"stream"`
	Files   []input.Found   `json:"files"`
	First   []previewRecord `json:"first"`
	Records int64           `json:"records"`
	Bytes   int64           `json:"bytes"`
	Largest int             `json:"largestBytes"`
	Failed  int64           `json:"failed"`
	LeftOut int64           `json:"leftOut"`
}

type previewRecord struct {
	File string `json:"file"`
	Line int64  `json:"line"`
	Key  string `json:"partitionKey"`
	Text string `json:"text"`
}

// dryRun reads the input as a put does, and prints what a put would store.
func (c *PutCmd) dryRun(e *cli.Env, in *input.Reader) (err error) {
	if err := in.Check(); err != nil {
		return err
	}
	p := &putPreview{Stream: c.StreamName, Files: []input.Found{}, First: []previewRecord{}}
	in.Warn = func(message string) { fmt.Fprintln(e.Stderr, "warning:", message) }
	in.Found = func(f input.Found) { p.Files = append(p.Files, f) }
	ended := make(chan error, 1)
	go func() { // may outlive the command, because a read from a pipe can't be interrupted
		ended <- in.Read(func(r input.Record) bool {
			p.add(r, e.Stderr)
			return e.Ctx.Err() == nil
		})
	}()
	select {
	case err = <-ended:
	case <-e.Ctx.Done():
	}
	if err := cmp.Or(e.Ctx.Err(), err); err != nil {
		return err
	}
	if p.Failed > 0 {
		err = fmt.Errorf("%s of %s could not be put", text.Count(p.Failed), text.Plural(p.Records+p.Failed, "record"))
	}
	p.LeftOut = in.LeftOut.Load()
	return cmp.Or(c.Print(e, p, p.show), err)
}

func (p *putPreview) add(r input.Record, problems io.Writer) {
	if r.Err != nil {
		p.Failed++
		fmt.Fprintf(problems, "%s: not put: %v\n", r.LineRange, r.Err)
		return
	}
	if len(r.Data) > defaultRecordLimit && p.Largest <= defaultRecordLimit {
		fmt.Fprintf(problems, "warning: %s: this record has %s, but a stream's default limit is %s; raise the limit with "+
			"'shardstream stream record-size', or split an array inside a JSON object with jq -c '.FIELD[]'\n",
			r.LineRange, text.Bytes(len(r.Data)), text.Bytes(defaultRecordLimit))
	}
	p.Records++
	p.Bytes += int64(len(r.Data))
	p.Largest = max(p.Largest, len(r.Data))
	if len(p.First) < previewRecords {
		start := fmt.Sprintf("%.*s", previewLength, r.Data)
		if len(start) < len(r.Data) {
			start += "…"
		}
		p.First = append(p.First, previewRecord{r.File, r.Line, r.Key, start})
	}
}

func (p *putPreview) show(w io.Writer) {
	for _, f := range p.Files {
		fmt.Fprintf(w, "%s: %s", f.File, f.Format)
		if len(f.Columns) > 0 {
			fmt.Fprintf(w, ", separator %q, columns %s", f.Separator, text.Printable([]byte(strings.Join(f.Columns, ", "))))
		}
		fmt.Fprintln(w)
	}
	table := cli.NewTable(w)
	fmt.Fprintln(table, "LINE\tKEY\tRECORD")
	for _, r := range p.First {
		fmt.Fprintf(table, "%d\t%s\t%s\n", r.Line, text.Printable([]byte(r.Key)), text.Printable([]byte(r.Text)))
	}
	_ = table.Flush()
	fmt.Fprintf(w, "%s (%s, the largest %s) would be put into %s",
		text.Plural(p.Records, "record"), text.Bytes(p.Bytes), text.Bytes(p.Largest), p.Stream)
	if p.LeftOut > 0 {
		fmt.Fprintf(w, "; %s left out", text.Plural(p.LeftOut, "line"))
	}
	fmt.Fprintln(w)
}
