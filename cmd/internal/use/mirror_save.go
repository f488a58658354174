package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/diverged"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/text"
)

// saveDiverged is --save-diverged. It returns an error unless the records that a plan discards are durable in the directory.
func (c *mirrorCreateCmd) saveDiverged(e *cli.Env, client *kinesis.Client, plan []plannedMirror) error {
	unlock, err := diverged.Lock(c.SaveDiverged)
	if err != nil {
		return fmt.Errorf("--save-diverged: %w; nothing was replaced", err)
	}
	defer unlock()
	names := make([]string, len(plan))
	for i, p := range plan {
		names[i] = p.Stream
	}
	failures := c.eachMirror(e, client, names, createWidth, "saved", func(ctx context.Context, i int, m sdk.Mirror) error {
		return plan[i].save(ctx, m, c.SaveDiverged, e.Stderr)
	})
	if len(failures) > 0 {
		return reportFailures(e, failures, len(plan), "saved, so nothing was replaced")
	}
	printSaved(e.Stderr, plan)
	return nil
}

func (p *plannedMirror) save(ctx context.Context, m sdk.Mirror, dir string, log io.Writer) (err error) {
	if p.Action != replaces {
		return nil
	}
	if p.Discards.FencedMs == 0 {
		return errors.New("the gateway is of an earlier release: upgrade it to use --save-diverged")
	}
	w, err := diverged.Open(dir, p.Stream)
	if err != nil {
		return err
	}
	defer func() {
		files, errClose := w.Close()
		p.Saved, err = files, cmp.Or(err, errClose)
	}()
	p.Expired = p.Discards.Total() - p.Discards.DeadLetters // until they are read
	for _, shard := range p.Discards.Shards {
		m.WaitsFor("it is saving " + shard.Shard)
		for _, r := range shard.Ranges {
			add := func(line []byte) error {
				p.Expired -= min(1, p.Expired)
				return w.Add(line, r.Older)
			}
			if err := m.Export(ctx, r, log, add); err != nil {
				return err
			}
		}
	}
	return nil
}

func printSaved(w io.Writer, plan []plannedMirror) {
	advice := "there are no records to save"
	for _, p := range plan {
		for _, f := range p.Saved {
			earlier := ""
			if f.Earlier > 0 {
				earlier = ", including " + text.Count(f.Earlier) + " from earlier runs"
			}
			fmt.Fprintf(w, "saved %s in %s%s\n", text.Plural(f.Records, "record"), f.Path, earlier)
			advice = "to load a file at the site that takes puts: shardstream put STREAM --format export --endpoint SITE_URL < FILE"
		}
		if p.Expired > 0 {
			fmt.Fprintf(w, "warning: could not save %s of %s, which expired or were trimmed during the command\n", text.Plural(p.Expired, "record"), p.Stream)
		}
		if p.Discards != nil && p.Discards.GapsUnknown {
			fmt.Fprintf(w, "warning: any records of %s in gaps of the source's copy are not saved\n", p.Stream)
		}
		if p.Discards != nil && p.Discards.DeadLetters > 0 {
			fmt.Fprintf(w, "note: the queues of %s forget %s; the records themselves are saved, or are at the source\n",
				p.Stream, text.Plural(p.Discards.DeadLetters, "dead letter"))
		}
	}
	fmt.Fprintln(w, advice)
}

// accepting returns the settings for a replacement whose discards are saved or confirmed.
func (p *plannedMirror) accepting(s sdk.MirrorSettings) sdk.MirrorSettings {
	s.Discard = p.Discards.Total()
	if s.WithRanges {
		s.WithRanges, s.SavedFencedMs, s.Discard = false, p.Discards.FencedMs, p.Discards.NeverCopied()
	}
	return s
}

// describeDiscards returns the end of a replacement's line in the result.
func (c *mirrorCreateCmd) describeDiscards(p plannedMirror) string {
	d := *p.Discards
	if c.SaveDiverged != "" {
		d.DeadLetters = 0 // they are not saved separately
		if p.Expired > 0 {
			return ", saving " + d.String() + ", except " + text.Count(p.Expired) + " that expired first"
		}
		return ", saving " + cmp.Or(d.String(), "nothing")
	}
	return ", discarding " + cmp.Or(d.String(), "nothing")
}
