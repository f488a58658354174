package mirror

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/mirror/api"
	"shardstream/cmd/internal/mirror/diverged"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// saveDiverged is --save-diverged. It returns an error unless the records that a plan discards are durable in the directory.
func (c *createCmd) saveDiverged(e *cli.Env, client *kinesis.Client, plan []plannedMirror) error {
	unlock, err := diverged.Lock(c.SaveDiverged)
	if err != nil {
		return fmt.Errorf("--save-diverged: %w; nothing was replaced", err)
	}
	defer unlock()
	// The diverged records of all streams come first, so that the older ones can't take their disk space.
	if err := c.saveAll(e, client, plan, false); err != nil {
		return err
	}
	if !c.skipsOlder() {
		if err := c.saveAll(e, client, plan, true); err != nil {
			return fmt.Errorf("%w. The diverged records are saved: to continue without the older ones, add --accept-loss older", err)
		}
	}
	c.printSaved(e.Stderr, plan)
	return nil
}

// skipsOlder reports whether the user has given up the records from before the source's oldest one.
func (c *createCmd) skipsOlder() bool {
	return slices.Contains(c.AcceptLoss, mirrorcheck.LossOlder)
}

// saveAll prints the size of either the older or the diverged records of a plan, and then saves them.
func (c *createCmd) saveAll(e *cli.Env, client *kinesis.Client, plan []plannedMirror, older bool) error {
	names := streamsOf(plan)
	var records, bytes atomic.Uint64
	failures := c.eachMirror(e, client, names, createWidth, "measured", func(ctx context.Context, i int, m api.Mirror) error {
		for _, r := range plan[i].ranges(older) {
			size, err := estimateExport(ctx, m, r)
			if err != nil {
				return err
			}
			records.Add(r.Records)
			bytes.Add(size)
		}
		return nil
	})
	if len(failures) == 0 {
		printExportSize(e.Stderr, records.Load(), bytes.Load(), older)
		failures = c.eachMirror(e, client, names, createWidth, "saved", func(ctx context.Context, i int, m api.Mirror) error {
			return plan[i].save(ctx, m, c.SaveDiverged, older, e.Stderr)
		})
	}
	return reportFailures(e, failures, len(plan), "saved, so nothing was replaced")
}

// ranges returns the ranges of either the older or the diverged records.
func (p *plannedMirror) ranges(older bool) (ranges []mirrorcheck.RecordRange) {
	if p.Discards == nil {
		return nil
	}
	for _, shard := range p.Discards.Shards {
		ranges = append(ranges, shard.Ranges...)
	}
	return slices.DeleteFunc(ranges, func(r mirrorcheck.RecordRange) bool { return r.Older != older })
}

// estimateExport returns the size of a range's export, judging by its first records. The stored size would mislead, because
// an export is not compressed.
func estimateExport(ctx context.Context, m api.Mirror, r mirrorcheck.RecordRange) (uint64, error) {
	const sampleRecords = 20
	sample := r
	sample.Records = min(r.Records, sampleRecords)
	var bytes uint64
	err := readerOf(m, io.Discard).Export(ctx, sample, func(line []byte) error {
		bytes += uint64(len(line)) + 1
		return nil
	})
	return bytes * r.Records / max(1, sample.Records), err
}

func printExportSize(w io.Writer, records, bytes uint64, older bool) {
	switch {
	case records == 0:
	case older:
		fmt.Fprintf(w, "saving %s (about %s); to omit records from before the source's oldest one, add --accept-loss older\n",
			text.Plural(records, "older record"), text.Bytes(bytes))
	default:
		fmt.Fprintf(w, "saving %s (about %s)\n", text.Plural(records, "diverged record"), text.Bytes(bytes))
	}
}

func (p *plannedMirror) save(ctx context.Context, m api.Mirror, dir string, older bool, log io.Writer) (err error) {
	if p.Action != replaces {
		return nil
	}
	w, err := diverged.Open(dir, p.Stream)
	if err != nil {
		return err
	}
	defer func() {
		files, errClose := w.Close()
		files = slices.DeleteFunc(files, func(f diverged.File) bool { return f.IsOlder != older })
		p.Saved, err = append(p.Saved, files...), cmp.Or(err, errClose)
	}()
	m.WaitsFor("it is saving records")
	for _, r := range p.ranges(older) {
		// Count all records as expired, and subtract each one that the export still finds.
		p.Expired += r.Records
		add := func(line []byte) error {
			p.Expired--
			return w.Add(line, older)
		}
		if err := readerOf(m, log).Export(ctx, r, add); err != nil {
			return err
		}
	}
	return nil
}

func (c *createCmd) printSaved(w io.Writer, plan []plannedMirror) {
	advice := fmt.Sprintf("this run has saved no records; any files that earlier runs saved in %q are unchanged", c.SaveDiverged)
	for _, p := range plan {
		for _, f := range p.Saved {
			fmt.Fprintf(w, "saved %s in %s\n", text.Plural(f.Records, "record"), f.Path)
			advice = "to load a file at the site that takes puts: shardstream put STREAM --format export --endpoint SITE_URL < FILE"
		}
		if p.Expired > 0 {
			fmt.Fprintf(w, "warning: could not save %s of %s, which expired or were trimmed during the command\n", text.Plural(p.Expired, "record"), p.Stream)
		}
		if p.Discards != nil && p.Discards.DeadLetters > 0 {
			fmt.Fprintf(w, "note: the queues of %s forget %s; the records themselves are saved, or are at the source\n",
				p.Stream, text.Plural(p.Discards.DeadLetters, "dead letter"))
		}
	}
	fmt.Fprintln(w, advice)
}

// accepting returns the request for a replacement whose discarded records are saved or confirmed. The gateway refuses to
// discard more than Discard records. WithRanges is set only with --save-diverged. The request then names the time of the fence
// under which the records were saved, and Discard counts only the records that the source never had: the number of older ones
// can grow.
func (p *plannedMirror) accepting(s mirrorcheck.Request) mirrorcheck.Request {
	s.Discard = p.Discards.Total()
	if s.WithRanges {
		s.WithRanges, s.SavedFencedMs, s.Discard = false, p.Discards.FencedMs, p.Discards.NeverCopied()
	}
	return s
}

// describeDiscards returns the end of a replacement's line in the result.
func (c *createCmd) describeDiscards(p plannedMirror) string {
	d := *p.Discards
	if c.SaveDiverged == "" {
		return ", discarding " + cmp.Or(d.String(), "nothing")
	}
	d.DeadLetters = 0 // they are not saved separately
	result := ", saving " + cmp.Or(d.String(), "nothing")
	if c.skipsOlder() && d.Older() > 0 {
		result = ", skipping " + text.Plural(d.Older(), "older record") + ", saving " + text.Plural(d.NeverCopied(), "diverged record")
	}
	if p.Expired > 0 {
		result += ", except " + text.Count(p.Expired) + " that expired first"
	}
	return result
}

// readerOf returns a reader of the stream that a mirror will replace. It prints its warnings to log.
func readerOf(m api.Mirror, log io.Writer) *sdk.Tail {
	return &sdk.Tail{Client: m.Client, Command: "mirror create", Stream: m.Name, Log: log}
}
