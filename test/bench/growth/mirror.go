//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"shardstream/internal/bench"
	"shardstream/internal/wait"
	"shardstream/stream"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

const (
	mirrorName  = "copy"
	mirrorRoles = `roles: [{arn: "arn:aws:iam::` + account + `:role/source", access-key: dev, secret-key: dev, kinesis: {endpoint: %q, streams: ["*"]}}]`

	rowCopyShare    = "a backlog, as a share of the rate of puts"
	rowCopyP99      = "put at the source to read at the mirror: p99, ms"
	rowCopierMemory = "the gateway's peak memory, MiB"
	rowBesideMirror = "puts beside an idle mirror, as a share of those without it"
)

var mirrorDimension = dimension{
	name: "mirror", sizes: []int{4, 1000},
	caption: "A mirror on one broker and a gateway, by its shards. It polls once a second. Its source is a node on the same cores and disk.",
	measure: func(ctx context.Context, s *system, shards int) error {
		source := &system{}
		defer source.close()
		if err := source.startNode(ctx, *program); err != nil {
			return err
		}
		roles := filepath.Join(source.group.Dir, "roles.yaml")
		err := cmp.Or(source.createStream(ctx, shards), s.open(*program), os.WriteFile(roles, fmt.Appendf(nil, mirrorRoles, source.endpoint), 0o600))
		if err != nil {
			return err
		}
		s.group.BrokerFlags = []string{"--pprof"}
		s.group.AddFounders("node-1")
		if err := s.addAPI(ctx, cluster.Gateway, "gateway", "--delivery-roles", roles); err != nil {
			return err
		}
		if err := s.createStream(ctx, 4); err != nil {
			return err
		}
		copied, err := s.copyBacklog(ctx, source)
		if err == nil {
			err = s.followTip(ctx, source, shards)
		}
		if err != nil {
			return err
		}
		peak, err := proctest.PeakMemory(s.group.PIDs()[1])
		s.note(rowCopierMemory, float64(peak)/(1<<20))
		if err := cmp.Or(err, s.idle(ctx, seconds(5))); err != nil {
			return err
		}
		return s.putBesideMirror(ctx, copied)
	},
}

// command runs the program against the system.
func (s *system) command(ctx context.Context, args ...string) error {
	c := exec.CommandContext(ctx, *program, append(args, "--endpoint", s.endpoint)...)
	c.Env = s.group.Env
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.300s", args, err, out)
	}
	return nil
}

func (s *system) createMirror(ctx context.Context, from string) error {
	return s.command(ctx, "mirror", "create", mirrorName, "--role", "source", "--source", streamName, "--from", from)
}

func (s *system) awaitMirror(ctx context.Context) error {
	return s.command(ctx, "mirror", "status", mirrorName, "--wait")
}

// copyBacklog returns the records per second. It watches the broker's bytes, because a mirror's status is seconds old.
func (s *system) copyBacklog(ctx context.Context, source *system) (float64, error) {
	backlog, _, err := source.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(8)}, 500)
	if err == nil {
		err = cmp.Or(wait.For(ctx, seconds(5)), s.createMirror(ctx, "trim-horizon")) // the source finishes its writes first
	}
	if err != nil {
		return 0, err
	}
	const appended = "shardstream_log_appended_bytes_total"
	var began time.Time
	c, err := s.costOf(ctx, "backlog", seconds(5), func() error {
		for deadline := time.Now().Add(5 * time.Minute); time.Now().Before(deadline); {
			bytes, err := s.group.Brokers[0].Metric(ctx, appended)
			if bytes < 1<<16 { // the shards are still being created
				began = time.Now()
			}
			if err = cmp.Or(err, ctx.Err()); err != nil || bytes >= float64(backlog.Bytes)+float64(backlog.Records)*(stream.RecordHeaderSize+32) {
				return err
			}
			_ = wait.For(ctx, 50*time.Millisecond)
		}
		return errors.New("the backlog is not copied")
	})
	rate := float64(backlog.Records) / time.Since(began).Seconds()
	s.note("a backlog, records/s", rate)
	s.note("the gateway's processor, µs per record", c.gateway*1e6/float64(backlog.Records))
	return rate, cmp.Or(err, s.awaitMirror(ctx))
}

// followTip reads up to 16 shards of the mirror while the source takes 2,000 records a second.
func (s *system) followTip(ctx context.Context, source *system, shards int) error {
	c := s.dial()
	defer c.Close()
	iterators := make([]struct{ ShardIterator string }, min(shards, 16))
	for i := range iterators {
		in := object{"StreamName": mirrorName, "ShardId": stream.ShardName(uint32(i)), "ShardIteratorType": "LATEST"}
		if err := c.call(ctx, "GetShardIterator", in, &iterators[i]); err != nil {
			return err
		}
	}
	putting := make(chan error, 1)
	go func() {
		_, _, err := source.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(15), Rate: 2000}, 10)
		putting <- cmp.Or(err, wait.For(ctx, 3*time.Second))
	}()
	var lags []float64
	var err error
	for err == nil && len(putting) == 0 {
		for i := range iterators {
			var page struct {
				Records           []struct{ ApproximateArrivalTimestamp float64 }
				NextShardIterator string
			}
			err = cmp.Or(err, c.call(ctx, "GetRecords", object{"ShardIterator": iterators[i].ShardIterator}, &page))
			for _, r := range page.Records {
				lags = append(lags, float64(time.Now().UnixMilli())-r.ApproximateArrivalTimestamp*1000)
			}
			iterators[i].ShardIterator = page.NextShardIterator
		}
		err = cmp.Or(err, wait.For(ctx, 25*time.Millisecond))
	}
	if err := cmp.Or(<-putting, err); err != nil || len(lags) == 0 {
		return cmp.Or(err, errors.New("no record has reached the mirror"))
	}
	slices.Sort(lags)
	s.note("put at the source to read at the mirror: p50, ms", lags[len(lags)/2])
	s.note(rowCopyP99, lags[len(lags)*99/100])
	return nil
}

// putBesideMirror puts into another stream in paired turns, with and without a mirror that has caught up.
func (s *system) putBesideMirror(ctx context.Context, copied float64) error {
	turns := 6
	if *quick {
		turns = 2
	}
	var with, without float64 // sums of logarithms
	turn := func(sum *float64) error {
		r, _, err := s.put(ctx, "", bench.Load{Connections: 4, Duration: seconds(1.5)}, 500)
		if err == nil {
			*sum += math.Log(r.MBPerSecond * 1e6 * float64(r.Records) / float64(r.Bytes))
		}
		return err
	}
	if err := turn(new(float64)); err != nil { // fills the journal once
		return err
	}
	for i := range turns {
		// Each turn follows the same pause, in which the broker finishes its writes.
		rest := fixed(3 * time.Second)
		err := cmp.Or(wait.For(ctx, rest), turn(&with), s.command(ctx, "stream", "delete", mirrorName, "--yes"), wait.For(ctx, rest), turn(&without))
		if err == nil && i < turns-1 {
			err = cmp.Or(s.createMirror(ctx, "latest"), s.awaitMirror(ctx))
		}
		if err != nil {
			return err
		}
	}
	s.note("PutRecords of 500 into 4 shards, records/s", math.Exp(without/float64(turns)))
	s.note(rowCopyShare, copied/math.Exp(without/float64(turns)))
	s.note(rowBesideMirror, math.Exp((with-without)/float64(turns)))
	return nil
}
