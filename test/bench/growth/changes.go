//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"shardstream/internal/wait"
)

const (
	rowCreate      = "CreateStream: processor, ms"
	rowTag         = "AddTagsToStream: processor, ms"
	rowIdleGateway = "idle gateway, % of a core"

	perStream = 10 // queues or channels
	account   = "000000000000"
)

var streamsDimension = dimension{
	name: "streams", sizes: []int{100, 1000, 10_000},
	caption: "Idle streams of one shard, on a broker and a gateway. Processor times of calls are the sum of all servers.",
	prepare: func(ctx context.Context, s *system, n int) error { return s.populate(ctx, 1, n, 1) },
	measure: func(ctx context.Context, s *system, _ int) error { return s.changes(ctx, seconds(1)) },
}

var queuesDimension = dimension{
	name: "queues", sizes: []int{10, 100, 1000},
	caption: "Idle queues, ten on each stream of 4 shards, on a broker and a gateway. The calls are for other streams.",
	prepare: func(ctx context.Context, s *system, n int) error {
		if err := s.populate(ctx, 1, n/perStream, 4); err != nil {
			return err
		}
		return s.inParallel(ctx, n, func(c caller, i int) error {
			return c.call(ctx, "CreateQueue", object{
				"QueueName":               fmt.Sprint("q", i),
				"StreamConfigurationList": []object{{"StreamARN": streamARN(i / perStream), "StartingPosition": object{"Type": "LATEST"}}},
			}, nil)
		})
	},
	measure: func(ctx context.Context, s *system, _ int) error { return s.changes(ctx, seconds(1)) },
}

var channelsDimension = dimension{
	name: "channels", sizes: []int{10, 100, 1000},
	caption: "Idle channels with the default freshness, ten on each stream of 4 shards, on three brokers and a gateway.",
	prepare: func(ctx context.Context, s *system, n int) error {
		if err := s.populate(ctx, 3, n/perStream, 4); err != nil {
			return err
		}
		if err := os.Mkdir(filepath.Join(s.group.Dir, "lake"), 0o700); err != nil {
			return err
		}
		return s.inParallel(ctx, n, func(c caller, i int) error {
			return c.call(ctx, "CreateChannel", object{
				"ChannelName": fmt.Sprint("c", i), "ServiceExecutionRoleARN": "arn:aws:iam::" + account + ":role/lake",
				"StreamConfigurationList": []object{{"StreamARN": streamARN(i / perStream), "RecordConfiguration": object{"RecordFormatType": "STRING"}}},
				"S3DestinationConfiguration": object{
					"StorageConfiguration": object{"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": account, "CompressionType": "NONE"},
				},
			}, nil)
		})
	},
	measure: func(ctx context.Context, s *system, _ int) error {
		// Gateways look at idle channels every five seconds, so -short must not shorten this time.
		if err := s.idle(ctx, fixed(5*time.Second)); err != nil {
			return err
		}
		c := s.dial()
		defer c.Close()
		var out struct {
			ChannelSummaries []struct{ ChannelStatus string }
		}
		err := c.call(ctx, "ListChannels", object{}, &out)
		if err == nil && (len(out.ChannelSummaries) == 0 || out.ChannelSummaries[0].ChannelStatus != "ACTIVE") {
			err = fmt.Errorf("the channels are not ACTIVE: %.200s", fmt.Sprint(out))
		}
		return err
	},
}

func streamARN(i int) string { return fmt.Sprint("arn:aws:kinesis:us-east-1:"+account+":stream/s", i) }

// populate starts a cluster with the streams of streamARN, and a stream for tags.
func (s *system) populate(ctx context.Context, brokers, streams, shards int) error {
	if err := s.startCluster(ctx, brokers, smallJournal, "--keep-deleted=0s"); err != nil {
		return err
	}
	if err := s.createStream(ctx, 1); err != nil {
		return err
	}
	return s.inParallel(ctx, streams, func(c caller, i int) error {
		return c.call(ctx, "CreateStream", object{"StreamName": fmt.Sprint("s", i), "ShardCount": shards}, nil)
	})
}

// idle measures the servers while nobody calls them.
func (s *system) idle(ctx context.Context, d time.Duration) error {
	c, err := s.costOf(ctx, "idle", d, func() error { return wait.For(ctx, d) })
	memory, _, errMemory := s.group.Usage()
	if err := cmp.Or(err, errMemory); err != nil {
		return err
	}
	s.note("idle broker, % of a core", 100*(c.processor-c.gateway)/float64(len(s.group.Brokers))/d.Seconds())
	s.note(rowIdleAll, 100*c.processor/d.Seconds())
	s.note(rowIdleGateway, 100*c.gateway/d.Seconds())
	s.note("memory of all servers, MB", float64(memory)/1e6)
	return nil
}

// changes measures the idle servers, and then changes of the metadata, each for d. It leaves as many streams as it found.
func (s *system) changes(ctx context.Context, d time.Duration) error {
	if err := s.idle(ctx, d); err != nil {
		return err
	}
	c := s.dial()
	defer c.Close()
	repeat := func(row, op string, in func(i int) object) (calls int, err error) {
		used, err := s.costOf(ctx, op, d, func() (err error) {
			for began := time.Now(); err == nil && time.Since(began) < d; calls++ {
				// Without the pause, a slow watcher of the metadata would handle several changes at the cost of one.
				err = cmp.Or(c.call(ctx, op, in(calls), nil), wait.For(ctx, 20*time.Millisecond))
			}
			return err
		})
		if err == nil {
			s.note(row, used.processor*1e3/float64(calls))
		}
		return calls, err
	}
	_, err := repeat(rowTag, "AddTagsToStream", func(i int) object {
		return object{"StreamName": streamName, "Tags": object{"n": fmt.Sprint(i)}}
	})
	if err != nil {
		return err
	}
	created, err := repeat(rowCreate, "CreateStream", func(i int) object { return object{"StreamName": fmt.Sprint("new", i), "ShardCount": 1} })
	if err != nil {
		return err
	}
	return s.inParallel(ctx, created, func(c caller, i int) error {
		return c.call(ctx, "DeleteStream", object{"StreamName": fmt.Sprint("new", i)}, nil)
	})
}
