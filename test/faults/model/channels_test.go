package model

import (
	"fmt"
	"strings"

	"shardstream/test/harness/proctest"
)

// channel is the model of a stream's channel. Its bucket has its name.
type channel struct {
	name    string
	waiting bool // its freshness is an hour, so records wait until the model asks for them
}

// bucket is the model of a channel's destination, which never goes back in time.
type bucket struct {
	stream             string
	returns, rollbacks int            // those of the world, when the channel was created
	offered            map[string]int // world.returns when the channel could first deliver each value
	had                map[string]int // how often the bucket had each value at the last check
}

// channels gives a stream one channel, which delivers to a directory.
func channels(w *world) {
	if lake := "file://" + w.Path("lake"); w.upstream == nil {
		w.GatewayFlags = append(w.GatewayFlags, "--delivery-endpoint", lake)
	} else {
		role := fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/shardstream", endpoint: %q, buckets: ["*"]}`, lake)
		w.GatewayFlags = append(w.GatewayFlags, "--delivery-roles", proctest.SourceRoles(w.t, w.upstream.Endpoint(), role))
	}
	all, buckets := newTable[channel](w), map[string]*bucket{}
	has := func(s *stream) bool { return all[s.name] != nil && w.readable(s) }

	deliver := func(s *stream) {
		c := all[s.name]
		if c.waiting {
			w.use("channel", "update", c.name, "--freshness", "1s")
		}
		w.await(func() error {
			delivered := w.delivered(c.name)
			missing := s.filter(func(r record) bool { return delivered[r.Value] == 0 })
			progress := w.progress(c.name)
			// After a start from an old copy, a channel may refuse to write beside newer objects.
			if len(missing)+progress.Lag.Records == 0 || progress.Failures > 0 && w.rollbacks > buckets[c.name].rollbacks {
				return nil
			}
			return fmt.Errorf("the bucket of %s lacks %d records, and the channel reports %+v", c.name, len(missing), progress)
		})
		if c.waiting {
			w.use("channel", "update", c.name, "--freshness", "1h")
		}
	}
	w.offerOn("create a channel", 3, func(s *stream) bool { return all[s.name] == nil && w.readable(s) }, func(s *stream) {
		c, freshness := &channel{name: w.newName("channel"), waiting: w.chance(2)}, "1s"
		if c.waiting {
			freshness = "1h"
		}
		w.note("freshness %s", freshness)
		w.attach(s, "channel", "create", c.name, "--stream", s.name, "--bucket", c.name, "--format", "string", "--from", "trim-horizon", "--freshness", freshness)
		all[s.name], buckets[c.name] = c, &bucket{stream: s.name, returns: w.returns, rollbacks: w.rollbacks, offered: map[string]int{}}
		s.attached++
	})
	w.offerOn("await a channel's delivery", 4, has, deliver)
	w.offerDetach("delete a channel", has, func(s *stream) {
		w.use("channel", "delete", all[s.name].name, "--yes")
		delete(all, s.name)
		s.attached--
	})
	w.atEnd(func() {
		for _, s := range w.where(has) {
			deliver(s)
		}
	})
	w.guarantee("a bucket gets each record once, and keeps it", func() {
		for name, b := range buckets {
			if s := w.streams[b.stream]; s != nil {
				for _, r := range s.records {
					b.offered[r.Value] = max(r.returns, b.returns)
				}
				for _, r := range s.trimmed {
					if r.step == w.step() { // no check has seen it in the stream
						b.offered[r.Value] = r.returns
					}
				}
			}
			has := w.delivered(name)
			for value, n := range has {
				// Each time that the cluster goes back, the channel may deliver a record again.
				if since, offered := b.offered[value]; !offered || n > 1+w.returns-since {
					w.failf("the bucket of %s has %s %d times", name, value, n)
				}
			}
			for value := range b.had {
				if has[value] == 0 {
					w.failf("the bucket of %s had %s, and has lost it", name, value)
				}
			}
			if s := w.streams[b.stream]; s != nil {
				w.meet("channels", s, values(s.filter(func(r record) bool { return has[r.Value] > b.had[r.Value] }))...)
			}
			b.had = has
		}
	})
}

// delivered returns how often a bucket has each value.
func (w *world) delivered(bucket string) map[string]int {
	counts := map[string]int{}
	for _, content := range w.objects(w.Path("lake", bucket)) {
		for value := range strings.FieldsSeq(string(content)) {
			counts[value]++
		}
	}
	return counts
}

type progress struct {
	Lag      struct{ Records int }
	Failures int
	Error    string
}

func (w *world) progress(channel string) progress {
	var list struct {
		Channels []struct {
			Name     string
			Progress progress
		}
	}
	w.useJSON(&list, "channel", "list")
	for _, c := range list.Channels {
		if c.Name == channel {
			return c.Progress
		}
	}
	w.failf("%s is not listed", channel)
	return progress{}
}
