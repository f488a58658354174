package model

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/test/harness/cluster"
)

// archive gives most seeds an archive, which gets the records of closed shards within seconds. The
// operator moves the archive, and loses chunks.
func archive(w *world) {
	var previous string // the location of the straggler
	if !w.chance(5) || slices.Contains(scripts[w.seed], "await the archive") {
		w.setArchive(w.Path("copies", w.newName("archive")))
	}
	intact := func() bool { return w.archive() != "" && w.intact() }
	archivable := func(s *stream) bool { return w.archive() != "" && s.closed && w.readable(s) }

	w.offerOn("await the archive", 2, archivable, func(s *stream) { w.awaitArchived(s) })

	move := func() {
		previous = w.archive()
		w.killAll()
		w.setArchive(w.Path("copies", w.newName("archive")))
		w.copyMissing(previous, w.archive())
	}
	w.offer("move the archive", 0.5, intact, func() {
		move()
		w.must(os.RemoveAll(previous))
		w.start()
	})
	w.offer("mistake: move the archive, but for one broker", 1.5, func() bool { return intact() && w.isCluster() }, func() {
		move()
		w.straggler = w.Brokers[1+w.rand.IntN(2)]
		setArchive(w.straggler, previous)
		w.note("%s", w.straggler.Name)
		w.start()
	})
	finishMove := func() {
		warned := false
		for _, s := range w.live() {
			warned = warned || !w.awaitArchived(s)
		}
		w.note("warned: %v", warned)
		w.KillNodes(w.straggler)
		if warned { // otherwise the operator has no reason to look at the previous location again
			w.copyMissing(previous, w.archive())
		}
		w.must(os.RemoveAll(previous))
		setArchive(w.straggler, w.archive())
		w.straggler = nil
		w.start()
	}
	w.offer("delete the archive's previous location", 4, func() bool { return w.straggler != nil }, finishMove)

	hidden := map[string][]byte{} // the lost chunks, by path
	w.offerOn("mistake: lose a shard's chunks", 2.5, func(s *stream) bool { return archivable(s) && w.intact() }, func(s *stream) {
		w.awaitArchived(s)
		shard := pick(w, w.inClosedShards(s)).ShardID
		number, err := strconv.Atoi(strings.TrimPrefix(shard, "shardId-"))
		w.must(err)
		dirs, err := filepath.Glob(filepath.Join(w.archive(), "chunks", "*", fmt.Sprint(w.describe(s).ID), fmt.Sprint(number, ".*")))
		w.must(err)
		w.note("%s", shard)
		clear(hidden)
		for _, dir := range dirs {
			maps.Copy(hidden, w.objects(dir))
			w.must(os.RemoveAll(dir))
		}
		if len(hidden) == 0 {
			w.failf("%s has left the disks, but the archive has no chunk of it", shard)
		}
		w.lost[s.name] = s.filter(func(r record) bool { return r.ShardID == shard })
		for _, n := range w.Brokers { // so that no cache has the chunks, and no log after a crash
			w.restart(n)
		}
	})
	putBack := func() {
		w.killAll() // running brokers would notice within a minute
		for path, content := range hidden {
			w.write(path, content)
		}
		clear(w.lost)
		w.start()
	}
	w.offer("put the lost chunks back", 2, func() bool { return len(w.lost) > 0 }, putBack)
	w.offerOn("give the lost chunks up", 3, func(s *stream) bool { return w.lost[s.name] != nil }, func(s *stream) {
		var announced struct{ AcceptLoss int } // 0 if a disk still had the records
		giveUp := func(args []string) error {
			w.await(func() error {
				if err := w.ask(&announced, append(args, s.name)...); err != nil {
					return err
				}
				return w.ask(&announced, append(args, s.name, "--accept-loss", fmt.Sprint(announced.AcceptLoss))...)
			})
			return nil
		}
		var readable bool
		w.await(func() error {
			_, readable = w.readWithin(s, time.Second)
			if st, _ := w.status(); !readable && !warnsOf(st, "critical") {
				return fmt.Errorf("reads fail without a critical finding: %v", st.Findings)
			}
			return nil
		})
		if readable {
			w.must(giveUp([]string{"archive", "give-up"}))
		} else {
			w.follow("archive give-up", giveUp)
		}
		w.note("%d records", announced.AcceptLoss)
		shard := w.lost[s.name][0].ShardID
		clear(w.lost)
		if lost := w.dropLost(s, shard); lost != announced.AcceptLoss {
			w.failf("%s has lost %d records, but `archive give-up` announced %d", shard, lost, announced.AcceptLoss)
		}
		s.givenUp += announced.AcceptLoss
		w.giveUps++
		if w.meet("lost chunks", s, values(s.records)...); announced.AcceptLoss > 0 {
			s.breakMirror()
		}
	})

	w.atEnd(func() {
		if w.straggler != nil {
			finishMove()
		} else if len(w.lost) > 0 {
			putBack()
		}
	})
}

// archive returns the archive's location, or "".
func (s *modelSite) archive() string {
	if flags := s.Brokers[0].Flags; flags != nil {
		return flags[1]
	}
	return ""
}

// setArchive gives a broker its location of the archive, or none, from its next start.
func setArchive(n *node, location string) {
	if n.Flags = nil; location != "" {
		n.Flags = []string{"--archive", location, "--archive-after", "1s"}
	}
}

func (s *modelSite) setArchive(location string) {
	if location != "" {
		s.w.must(os.MkdirAll(location, 0o755))
	}
	for _, n := range s.Brokers {
		setArchive(n, location)
	}
}

// intact reports whether no mistake with the archive is in effect.
func (w *world) intact() bool { return len(w.lost) == 0 && w.straggler == nil }

type description struct {
	ID        uint64
	MaxBytes  int64
	ShardList []shardDescription
}

type shardDescription struct {
	State      string
	Start, End uint64
	Replicas   []struct{ Node string }
}

func (w *world) describe(s *stream) (d description) {
	w.await(func() error { return w.ask(&d, "stream", "describe", s.name) })
	return d
}

// awaitArchived waits until the records of a stream's closed shards have left the disks. It returns
// false if brokers use different archives, and `cluster status` warns of that.
func (w *world) awaitArchived(s *stream) (archived bool) {
	w.await(func() error {
		st, err := w.status()
		if err != nil || w.straggler != nil && warnsOf(st, "archive") {
			return err
		}
		if w.rollbacks > 0 {
			w.removeNamed(st)
		}
		if archived = !slices.ContainsFunc(w.describe(s).ShardList, func(shard shardDescription) bool {
			return shard.State == "closed" && shard.Start < shard.End
		}); !archived {
			return fmt.Errorf("closed shards of %s stay on the disks; findings: %v", s.name, st.Findings)
		}
		return nil
	})
	if archived {
		w.meet("archive", s, values(w.inClosedShards(s))...)
	}
	return archived
}

// removeNamed removes the stamps and chunks that the findings name. The manual says so for a cluster that
// has started from an old copy.
func (w *world) removeNamed(st cluster.Status) {
	named := regexp.MustCompile(`stamps/[\w-]+/|chunks/[\w./-]+_[\w-]+`).FindAllString(findings(st), -1)
	if len(named) == 0 {
		return
	}
	w.killAll() // running brokers repeat a finding for a while
	for _, key := range named {
		w.note("removes %.6s", key)
		w.must(os.RemoveAll(filepath.Join(w.archive(), key)))
	}
	w.start()
}

// copyMissing copies the files that the directory to lacks.
func (w *world) copyMissing(from, to string) {
	for path, content := range w.objects(from) {
		path = to + strings.TrimPrefix(path, from)
		if _, err := os.Stat(path); err != nil {
			w.write(path, content)
		}
	}
}

func (w *world) write(path string, content []byte) {
	w.must(os.MkdirAll(filepath.Dir(path), 0o755))
	w.must(os.WriteFile(path, content, 0o644))
}
