package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

const (
	failBack         = "fail over, and replace the stream with a mirror"
	undeleteReplaced = "undelete a replaced stream"
	undoReplacement  = "undo a replacement"
)

// sourceKey is the access key of proctest.SourceRole.
const sourceKey = "dev"

// replacedStream is the model of a stream that a mirror has replaced.
type replacedStream struct {
	stream
	putBack []func() // take the stream's entries in all tables back to the time before the replacement
}

// failback moves a stream to the second site, and replaces it with a mirror of that site. A later promotion completes the
// failback. The replaced stream must stay recoverable with all its records.
func failback(w *world) {
	if w.seed < firstTrimSeed {
		return
	}
	w.upstream.GatewayFlags = append(w.upstream.GatewayFlags, "--delivery-roles", proctest.SourceRoles(w.t, w.Endpoint()))
	var moved set // the second site keeps these streams, even if production is reverted
	movable := func(s *stream) bool {
		// A mirror without encryption would store the formerly encrypted records in plaintext.
		exposes := !s.encrypted && slices.ContainsFunc(s.records, func(r record) bool { return strings.HasSuffix(r.Value, secretMark) })
		return s.origin == nil && !moved[s.name] && w.intact() && !exposes
	}
	recoverable := func(s *stream) bool { return w.replaced[s.name] != nil && !s.deleted && w.intact() }

	w.offerOn(failBack, 1.5, movable, func(s *stream) {
		moved = moved.with(s.name)
		w.detach(s)
		w.replace(s, w.failOver(s))
	})
	w.offerOn(undeleteReplaced, 2, recoverable, w.undeleteReplaced)
	w.offerOn(undoReplacement, 1.5, func(s *stream) bool { return recoverable(s) && w.isCopied(s) }, w.undoReplacement)
	w.atEnd(func() {
		for _, s := range w.where(recoverable) {
			w.undeleteReplaced(s)
		}
	})
}

// detach deletes a stream's queue, channel and mapping.
func (w *world) detach(s *stream) {
	for _, remove := range w.detachers {
		remove(s)
	}
}

// failOver copies a stream and its application to the second site, and promotes the copy.
func (w *world) failOver(s *stream) *origin {
	if w.apps[s.name] == nil {
		w.startApplication(s)
	}
	app := *w.apps[s.name]
	w.upstream.start()
	// The second site has no keyring, and the model knows only production's policies.
	w.upstream.use("mirror", "create", s.name, "--role", proctest.SourceRole, "--poll", "200ms", "--leases", app.table,
		"--accept-loss", "plaintext,policies")
	w.upstream.use("mirror", "status", s.name, "--wait")
	w.await(func() error {
		if got, want := w.upstream.checkpoints(&app), w.checkpoints(&app); !maps.Equal(got, want) {
			return fmt.Errorf("the second site has the checkpoints %v, want %v", got, want)
		}
		return nil
	})
	w.upstream.use("mirror", "promote", s.name, "--force", "--yes", "--accept-loss", "unfenced")
	return &origin{stream: &stream{name: s.name, open: s.open, records: s.records}, app: &app}
}

// replace puts records that the second site lacks, and then replaces the stream with a mirror of that site.
func (w *world) replace(s *stream, o *origin) {
	w.put(s, 1+w.rand.IntN(8))
	w.verify(s)
	diverged := len(s.records) - len(o.records)
	s.id = w.describe(s).ID
	old := &replacedStream{stream: *s}
	for _, save := range w.entrySavers {
		old.putBack = append(old.putBack, save(s.name))
	}
	w.replaced[s.name] = old

	s.records, s.trimmed, s.mirror = nil, nil, mirror{stage: copying, origin: o}
	w.apps[s.name].copied = true
	w.putAtSource(s, 8)
	w.use("stream", "fence", s.name)
	losses := fmt.Sprint(diverged, ",policies")
	if s.maxBytes > 0 { // the mirror inherits the limit, and its source has none
		losses += ",limit"
	}
	w.use("mirror", "create", s.name, "--role", proctest.SourceRole, "--poll", "200ms", "--leases", o.app.table, "--replace",
		"--yes", "--accept-loss", losses)
	w.use("mirror", "status", s.name, "--wait")
	w.expectCopy(s)
}

// undoReplacement swaps a mirror for the stream that it has replaced, whose application must resume at its old checkpoints.
func (w *world) undoReplacement(mirror *stream) {
	old := w.replaced[mirror.name]
	w.detach(mirror)
	_, err := w.operate("stream", "undelete", "--id", fmt.Sprint(old.id), "--undo-replace", "--yes", "--accept-loss", "hidden")
	if w.expectAccepted(err); err != nil {
		return
	}
	for _, putBack := range old.putBack {
		putBack()
	}
	s := &old.stream // a restore may have changed it since the replacement
	w.streams[s.name] = s
	w.use("stream", "unfence", s.name)
	w.put(s, 4)
	w.verify(s)
	w.consume(s, w.apps[s.name])
}

// undeleteReplaced checks the records of the stream that s has replaced, and then purges that stream.
func (w *world) undeleteReplaced(s *stream) {
	old := &w.replaced[s.name].stream
	delete(w.replaced, s.name)
	old.name = s.name + "-old"
	_, err := w.operate("stream", "undelete", "--id", fmt.Sprint(old.id), "--as", old.name)
	switch {
	case err == nil:
		w.unlock(old)
		w.verifyAndPurge(old)
	case strings.Contains(err.Error(), "without --as"): // encryption keys and policies are bound to the name
		w.note("under its own name")
		old.name = s.name
		// The replaced stream's lease table would take the place of a deleted mirror's copy.
		if w.isCopied(s) && s.stage == copying {
			w.releaseTable(s)
		} else if w.isCopied(s) {
			delete(w.apps, s.name)
		}
		w.detach(s)
		w.deleteStream(s)
		w.undelete(old)
		w.verifyAndPurge(old)
		w.undelete(s)
	default:
		w.failf("nobody has purged the replaced %s, but its %d records are not recoverable: %v", s.name, len(old.records), err)
	}
}

// unlock deletes the policy that denies all access to a renamed stream which had a policy.
func (w *world) unlock(s *stream) {
	w.await(func() error {
		_, err := w.api.DescribeStreamSummary(w.t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &s.name})
		if proctest.Code(err) == "AccessDeniedException" {
			_, err = w.api.DeleteResourcePolicy(w.t.Context(), &kinesis.DeleteResourcePolicyInput{ResourceARN: s.arn()})
		}
		return err
	})
}

func (w *world) verifyAndPurge(s *stream) {
	w.settle()
	proctest.AwaitActive(w.t, w.api, s.name)
	w.verify(s)
	w.deleteStream(s)
	w.purge(s)
}
