package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	fillSource    = "fill a source"
	createMirror  = "create a mirror"
	releaseTable  = "release a mirror's table"
	promoteMirror = "promote a mirror"
	promoteEarly  = "mistake: promote a mirror while producers run"
	loseSource    = "lose the source, and promote by force"
	replaceSource = "mistake: replace a mirror's source"
	promoteBroken = "promote a broken mirror"
	replaceMirror = "delete a broken mirror"
)

// firstMirrorSeed is the lowest seed that draws mirrors, for the same reason as firstFaultSeed.
const firstMirrorSeed = 200

// sourceMark is a part of the value of each record that was put into a source.
const sourceMark = "/mirrored"

// stage says what has become of a mirror. It is empty for other streams.
type stage string

const copying, broken, promoted stage = "copying", "broken", "promoted"

// mirror is the part of a stream's model that only a mirror has, also after its promotion.
type mirror struct {
	stage  stage
	origin *origin
	copied int      // how many records it has copied, including those that it has trimmed since
	shards []string // those that were open at the source when the mirror last caught up
}

// origin is the model of a mirror's source, which has the mirror's name. It never goes back in time.
type origin struct {
	*stream
	app     *application // runs at the source
	from    time.Time    // the mirror's start, or zero
	skipped int          // the records before from. With them, the mirror's offsets differ from the source's
	cut     bool         // a shard has closed before from, or the source was trimmed
	// mayBePlain means that the cluster can go back to a time without encryption, and then copy records again.
	mayBePlain bool
	replaced   bool // by a new stream with the same name
}

func (m *mirror) isMirror() bool { return m.stage == copying || m.stage == broken }

func (m *mirror) breakMirror() {
	if m.stage == copying {
		m.stage = broken
	}
}

// writable returns the place of a stream's producers: its source if it is a mirror, or else the stream itself.
func (w *world) writable(s *stream) (*modelSite, *stream) {
	if s.isMirror() {
		return w.upstream, s.origin.stream
	}
	return w.modelSite, s
}

// attach runs a command that creates an active queue, channel or mapping. On a mirror, that needs the operator's consent.
func (w *world) attach(s *stream, command ...string) string {
	if s.isMirror() {
		command = append(command, "--accept-loss", "duplicates")
	}
	return w.use(command...)
}

// mirrors creates streams that follow a second `dev`, and promotes them. All other operations treat a mirror
// as any stream, except that puts and reshards go to its source.
func mirrors(w *world) {
	if w.seed < firstMirrorSeed {
		return
	}
	w.upstream = newSite(w, "upstream", false)
	w.savers = append(w.savers, func() func() {
		for _, s := range w.where(func(s *stream) bool { return s.isMirror() && !s.encrypted }) {
			s.origin.mayBePlain = true
		}
		return func() {}
	})
	is := func(stage stage) func(*stream) bool {
		return func(s *stream) bool { return s.stage == stage && w.readable(s) }
	}
	var next *stream // its source has records, but the mirror does not exist yet
	hasRoom := func() bool {
		return len(w.streams) <= maxStreams && !slices.ContainsFunc(w.live(), (*stream).isMirror)
	}
	w.offer(fillSource, 30, func() bool { return next == nil && hasRoom() }, func() { next = w.fillSource() })
	w.offer(createMirror, 30, func() bool { return next != nil && hasRoom() && w.straggler == nil }, func() {
		w.createMirror(next)
		next = nil
	})
	w.offerOn(releaseTable, 2, func(s *stream) bool { return is(copying)(s) && w.isCopied(s) }, w.releaseTable)
	w.offerOn(promoteMirror, 0.7, is(copying), func(s *stream) {
		w.finishAtSource(s)
		w.promote(s, "mirror", "promote", s.name, "--accept-loss", "unfenced,"+modelLosses)
	})
	w.offerOn(promoteEarly, 1, is(copying), w.promoteEarly)
	w.offerOn(loseSource, 0.7, is(copying), func(s *stream) {
		w.stop(w.Gateway) // so that the mirror lacks the source's last records and checkpoints
		w.putAtSource(s, 8)
		w.upstream.consume(s.origin.stream, s.origin.app)
		w.upstream.killAll()
		w.start()
		w.promote(s, "mirror", "promote", s.name, "--force")
		w.upstream.start()
	})
	w.offerOn(replaceSource, 0.5, is(copying), w.replaceSource)
	w.offerOn(promoteBroken, 4, is(broken), func(s *stream) {
		if _, err := w.tryUse("mirror", "promote", s.name, "--yes"); err == nil {
			w.failf("a broken mirror is promoted without --force")
		}
		w.follow("mirror promote "+s.name+" --force", func(args []string) error {
			w.promote(s, args...)
			return nil
		})
	})
	w.offerOn(replaceMirror, 2, func(s *stream) bool { return is(broken)(s) && s.attached == 0 }, func(s *stream) {
		w.deleteStream(s)
		w.purge(s)
		delete(w.streams, s.name)
	})

	w.guarantee("a mirror equals its source, and takes no put", func() {
		for _, s := range w.live() {
			if w.awaitCopy(s); !s.isMirror() {
				continue
			}
			if o := s.origin; is(copying)(s) && !o.cut {
				w.await(func() error {
					_, err := history.CompareMirror(w.t.Context(), w.upstream.api, w.api, s.name, s.retainedFrom())
					return err
				})
			}
			_, err := w.api.PutRecord(w.t.Context(), &kinesis.PutRecordInput{StreamName: &s.name, PartitionKey: new("key-0"), Data: []byte("direct")})
			if proctest.Code(err) != "InvalidArgumentException" {
				w.failf("a put into the %s mirror %s gets the error %v", s.stage, s.name, err)
			}
		}
	})
	w.guarantee("the status names exactly the broken mirrors", func() {
		if len(w.where(func(s *stream) bool { return s.origin != nil })) > 0 {
			w.await(w.checkBroken)
		}
	})
}

// retainedFrom returns the arrival time from which a mirror must have all records of its source, or zero.
func (s *stream) retainedFrom() time.Time {
	if len(s.trimmed) == 0 {
		return s.origin.from
	}
	return s.trimmedBefore
}

// fillSource creates a source with records on both sides of the start of its mirror, and returns that mirror.
// The copy comes in a later step, so a feature that takes the time of the copy for the arrival time is wrong by steps.
func (w *world) fillSource() *stream {
	o := &origin{stream: &stream{name: w.newName("mirror"), open: 1 + w.rand.Int32N(3)}, app: &application{table: w.newName("app")}}
	s := &stream{name: o.name, encrypted: w.varies(4), mirror: mirror{stage: copying, origin: o}}
	w.note("%s with %d shards", o.name, o.open)
	w.upstream.start()
	proctest.CreateStream(w.t, w.upstream.api, o.name, o.open)
	w.upstream.createTable(o.stream, o.app)
	w.putAtSource(s, 24)
	if !w.varies(4) {
		o.from, o.skipped = time.Now().Truncate(time.Millisecond).Add(10*time.Millisecond), len(o.records)
		if o.cut = w.varies(3); o.cut {
			w.scale(w.upstream, o.stream)
			w.putAtSource(s, 24)
			o.from, o.skipped = time.Now().Truncate(time.Second).Add(time.Second+10*time.Millisecond), len(o.records) // shards have only seconds
		}
		<-time.After(time.Until(o.from.Add(10 * time.Millisecond)))
	}
	w.putAtSource(s, 8)
	w.upstream.consume(o.stream, o.app)
	w.putAtSource(s, 8)
	return s
}

// varies is chance, but false in a script, which needs the usual choices.
func (w *world) varies(n int) bool { return w.chance(n) && w.step() >= len(scripts[w.seed]) }

// putAtSource puts n records, and does not wait for their copy.
func (w *world) putAtSource(s *stream, n int) {
	_, err := w.tryPut(s, w.randomKeys(n))
	w.must(err)
}

func (w *world) createMirror(s *stream) {
	o, from, latest := s.origin, "trim-horizon", w.varies(4)
	if latest {
		from, o.skipped = "latest", len(o.records)
	} else {
		if !o.from.IsZero() {
			from = o.from.Format(time.RFC3339Nano)
		}
		if w.varies(2) {
			w.scale(w.upstream, o.stream)
		}
		w.putAtSource(s, 16)
	}
	flags := []string{"--from", from}
	if s.encrypted {
		flags = append(flags, "--kms-key", keyAlias)
	}
	if !w.varies(4) {
		flags, w.apps[s.name] = append(flags, "--leases", o.app.table), &application{table: o.app.table, copied: true}
	}
	w.note("%s %v", s.name, flags)
	var made struct{ FromMs int64 }
	w.useJSON(&made, append([]string{"mirror", "create", s.name, "--role", proctest.SourceRole, "--poll", "200ms"}, flags...)...)
	if latest {
		o.from = time.UnixMilli(made.FromMs)
		w.putAtSource(s, 16)
	}
	s.consumer, w.streams[s.name] = proctest.RegisterConsumer(w.t, w.api, s.name, "reader"), s
	w.use("mirror", "status", s.name, "--wait")
	w.expectCopy(s)
}

// isCopied reports whether a mirror has an application whose table is not released.
func (w *world) isCopied(s *stream) bool { return w.apps[s.name] != nil && w.apps[s.name].copied }

// expectCopy gives the model of a mirror all that its source has now. The next promises check that without a wait.
func (w *world) expectCopy(s *stream) {
	o := s.origin
	fresh := slices.Clone(o.records[o.skipped+s.copied:])
	s.copied += len(fresh)
	for i := range fresh {
		fresh[i].stored = w.step()
	}
	s.records, s.open, s.shards = slices.Concat(s.records, fresh), o.open, shardIDs(w.upstream.openShards(s))
	if w.isCopied(s) {
		w.apps[s.name].done = o.app.done // the promise of the application's lag waits for this copy
	}
	if s.encrypted {
		w.meet("encryption", s, values(fresh)...)
	}
	if s.compression != "off" && (!s.encrypted || s.compression == "fast" || s.compression == "small") {
		w.meet("compression", s, values(fresh)...)
	}
}

func shardIDs(shards []types.Shard) (ids []string) {
	for _, shard := range shards {
		ids = append(ids, *shard.ShardId)
	}
	return ids
}

// awaitCopy waits until a mirror that copies has its source's open shards, and the last new record of each. It reads
// no closed shard, so it also works while the archive fails.
func (w *world) awaitCopy(s *stream) {
	if s.stage != copying {
		return
	}
	records, shards := len(s.records), s.shards
	if w.expectCopy(s); len(s.records) == records && slices.Equal(s.shards, shards) {
		return
	}
	w.await(func() error {
		if open := shardIDs(w.openShards(s)); !slices.Equal(open, s.shards) {
			return fmt.Errorf("the mirror %s has the open shards %v, and its source %v", s.name, open, s.shards)
		}
		return nil
	})
	proctest.AwaitActive(w.t, w.api, s.name)
	for _, shard := range s.shards {
		if last := s.lastIn(shard); last.ShardID != "" && slices.Contains(s.records[records:], last) {
			w.await(func() error {
				read, err := w.readAfter(s, shard, "")
				if err == nil && !slices.Contains(read.values, last.Value) {
					err = fmt.Errorf("the mirror lacks %s: %s", last.Value, w.use("mirror", "status", s.name, "--json"))
				}
				return err
			})
		}
	}
}

// lastIn returns the last record of a shard, even if it is trimmed, or the zero record.
func (s *stream) lastIn(shard string) (last record) {
	for _, r := range slices.Concat(s.trimmed, s.records) {
		if r.ShardID == shard {
			last = r
		}
	}
	return last
}

// modelLosses names the losses that the model causes on purpose, with trims, late starts and consumers that only one site has.
const modelLosses = "records,consumers,duplicates,settings,unchecked"

// finishAtSource lets the source's producers and application work a last time. The command that follows must
// wait for the copy of both.
func (w *world) finishAtSource(s *stream) {
	w.putAtSource(s, 8)
	w.upstream.consume(s.origin.stream, s.origin.app)
	w.putAtSource(s, 4)
	w.expectCopy(s)
}

func (w *world) releaseTable(s *stream) {
	w.finishAtSource(s)
	w.use("mirror", "release", s.name, s.origin.app.table, "--yes", "--accept-loss", modelLosses)
	w.takeOver(s)
}

// takeOver starts a mirror's application in production, where it must continue at its checkpoints.
func (w *world) takeOver(s *stream) {
	if w.isCopied(s) {
		w.apps[s.name].copied = false
		w.consume(s, w.apps[s.name])
	}
}

// promote runs a command that promotes a mirror, checks the numbers that it prints, and moves the clients.
func (w *world) promote(s *stream, command ...string) {
	var printed struct {
		Shards []struct{ Shard, LastSequenceNumber string }
	}
	w.useJSON(&printed, append(command, "--yes")...)
	var shards []string
	for _, p := range printed.Shards {
		// If the last records were given up, the number may be one of theirs.
		if want := s.lastIn(p.Shard).SequenceNumber; p.LastSequenceNumber != want && s.givenUp == 0 {
			w.failf("the promotion prints %q as the last number of %s, want %q", p.LastSequenceNumber, p.Shard, want)
		}
		shards = append(shards, p.Shard)
	}
	if want := slices.Sorted(slices.Values(s.shards)); !slices.Equal(shards, want) {
		w.failf("the promotion prints the shards %v, want %v", shards, want)
	}
	copied := s.records
	s.stage = promoted
	w.takeOver(s)
	w.put(s, 8)
	for _, old := range copied {
		if r := s.records[len(s.records)-1]; history.Compare(r.SequenceNumber, old.SequenceNumber) <= 0 {
			w.failf("after the promotion, a record gets the number %s, which is not above the copied %s", r.SequenceNumber, old.SequenceNumber)
		}
	}
}

// promoteEarly must change nothing.
func (w *world) promoteEarly(s *stream) {
	ended := make(chan error, 1)
	go func() { // the test's context ends the command
		_, err := w.tryUse("mirror", "promote", s.name, "--yes", "--accept-loss", "unfenced,"+modelLosses)
		ended <- err
	}()
	w.await(func() error {
		if w.put(s, 1); len(ended) == 0 {
			return errors.New("the promotion neither fails nor ends")
		}
		return nil
	})
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "shardId-") {
		w.failf("the promotion must fail and name a shard, but its error is %v", err)
	}
}

// replaceSource deletes a source, and creates another stream with its name. The mirror must keep its records, and copy no others.
func (w *world) replaceSource(s *stream) {
	o := s.origin
	_, err := w.upstream.api.DeleteStream(w.t.Context(), &kinesis.DeleteStreamInput{StreamName: &o.name})
	w.must(err)
	w.await(func() error {
		_, err := w.upstream.api.CreateStream(w.t.Context(), &kinesis.CreateStreamInput{StreamName: &o.name, ShardCount: &o.open})
		return err
	})
	proctest.AwaitActive(w.t, w.upstream.api, o.name)
	o.replaced, s.stage = true, broken
	w.putAtSource(s, 60)
	w.await(func() (err error) { // the alert's metric
		for _, n := range w.Brokers {
			value, failed := n.Metric(w.t.Context(), `shardstream_mirror_broken{stream="`+s.name+`"}`)
			if err = cmp.Or(failed, errors.New("no broker exports a broken mirror")); value > 0 {
				return nil
			}
		}
		return err
	})
}

// checkBroken compares `cluster status` and `mirror list` with the model.
func (w *world) checkBroken() error {
	st, err := w.status()
	if err != nil {
		return err
	}
	var list struct {
		Mirrors []struct{ Stream, State string }
	}
	w.useJSON(&list, "mirror", "list")
	var got, want []string
	for _, m := range list.Mirrors {
		got = append(got, m.Stream+" "+strings.ToLower(m.State))
	}
	for _, s := range w.where(anyStream) {
		advice := "mirror promote " + s.name + " --force"
		named := slices.ContainsFunc(st.Findings, func(f struct{ Severity, What, Do string }) bool {
			return strings.Contains(f.Do, advice) && strings.Contains(f.What, "has stopped")
		})
		if named != (s.stage == broken && !s.deleted) {
			return fmt.Errorf("%s is %q, but the findings are %v", s.name, s.stage, st.Findings)
		}
		if s.isMirror() && !s.deleted {
			want = append(want, s.name+" "+string(s.stage))
		}
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("`mirror list` shows %v, want %v", got, want)
	}
	for _, s := range w.live() {
		w.meet("verdict", s, values(s.records)...)
	}
	return nil
}
