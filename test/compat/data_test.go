package compat

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"shardstream/test/harness/form"
)

var three = []string{"a", "b", "c"}

// releases returns the releases' binaries, the oldest first, or skips the test.
func releases(t *testing.T) []string {
	binaries := strings.Fields(os.Getenv("SHARDSTREAM_RELEASES"))
	if len(binaries) == 0 {
		t.Skip("run `make test ONLY=releases`, or set SHARDSTREAM_RELEASES to the full paths of the releases' binaries")
	}
	return binaries
}

// releaseNamed returns the binary of the release with this version.
func releaseNamed(t *testing.T, version string) program {
	for _, binary := range releases(t) {
		if program(binary).version(t) == version {
			return program(binary)
		}
	}
	t.Fatalf("SHARDSTREAM_RELEASES lacks %s", version)
	return ""
}

// TestReleasedData lets each release store data, and opens that data with the program under test.
func TestReleasedData(t *testing.T) {
	t.Parallel()
	binaries := releases(t)
	for i, binary := range binaries {
		release, isPrevious := program(binary), i == len(binaries)-1
		f := release.features(t)
		run := func(name string, test func(*testing.T)) {
			t.Run(filepath.Base(binary)+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t)
			})
		}
		run("cluster", func(t *testing.T) { takeOver(t, newInstallation(t, release, f, three...)) })
		run("cold start", func(t *testing.T) { startCold(t, newInstallation(t, release, f, three...), isPrevious) })
		if f.compression { // since 1.1.0, which added --hold-upgrade
			run("stored hold", func(t *testing.T) {
				startWithStoredHold(t, newInstallation(t, release, releaseNamed(t, "1.0.0").features(t), three...))
			})
		}
		if form.Long() { // the cold start also replays raft's whole log
			run("dev", func(t *testing.T) { takeOver(t, newInstallation(t, release, f)) })
		}
		if f.backups {
			run("backup", func(t *testing.T) { restoreBackups(t, newInstallation(t, release, f)) })
		}
		if f.mirrors {
			run("broken mirror", func(t *testing.T) { resumeBrokenMirror(t, newInstallation(t, release, f)) })
		}
		if isPrevious {
			if form.Long() { // the upgrade tests also roll a cluster back
				run("hold/cluster", func(t *testing.T) { goBack(t, newInstallation(t, release, f, three...)) })
			}
			run("hold/dev", func(t *testing.T) { goBack(t, newInstallation(t, release, f)) })
			run("hold/channel", func(t *testing.T) { handOverRounds(t, newInstallation(t, release, features{channels: true})) })
			run("hold/backup", func(t *testing.T) { restoreHeldBackup(t, newInstallation(t, release, f)) })
		}
	}
}

// takeOver kills a release in mid-work, and starts the program under test on its directories. An
// orderly stop has put the first records into segments, and the journal has the others. The brokers of
// a cluster have raft snapshots and some later entries; `dev` replays raft's whole log.
func takeOver(t *testing.T, s *installation) {
	s.start(t, s.program())
	w := begin(t, s)
	s.stop(t, syscall.SIGTERM)
	s.start(t, s.program())
	w.fill(t, s)
	if len(s.Brokers) > 1 {
		s.provokeSnapshots(t)
	}
	s.split(t, "orders")
	w.put(t, s, "orders")
	s.awaitArchived(t)
	before := w.view(t, s)
	position := text(s.call(t, kinesis+"GetShardIterator", iterator("again", shardID(0))), "ShardIterator")
	s.stop(t, syscall.SIGKILL)

	s.start(t, today)
	sameData(t, "the release's iterator", dataOf(t, list(s.call(t, kinesis+"GetRecords", m{"ShardIterator": position}), "Records")), w.written["again"])
	w.shows(t, s, before, false)
	w.goOn(t, s)
	if s.undelete {
		s.run(t, "stream", "undelete", "again", "--as", "undeleted")
		sameData(t, "the undeleted stream", dataOf(t, s.records(t, "undeleted")), w.deleted)
	}

	s.awaitHealthy(t) // the brokers have compared their metadata since their start

	// The directories now have data of both programs.
	before = w.view(t, s)
	s.stop(t, syscall.SIGKILL)
	s.start(t, today)
	w.shows(t, s, before, false)
	if s.undoReplace {
		w.undoReplacement(t, s)
	}
	s.awaitHealthy(t)
}

// provokeSnapshots waits until each broker has a raft snapshot. Raft looks every 30 to 60 s whether
// its log has 4,096 new entries.
func (s *installation) provokeSnapshots(t *testing.T) {
	t.Helper()
	var calls errgroup.Group
	calls.SetLimit(64)
	for i := range 4096 {
		calls.Go(func() error {
			answer, err := s.open(t, s.operation(admin, kinesis+"AddTagsToStream", m{"StreamName": "again", "Tags": m{"entry": fmt.Sprint(i)}}))
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			if answer.StatusCode != http.StatusOK {
				return fmt.Errorf("AddTagsToStream: %s", body)
			}
			return err
		})
	}
	must(t, calls.Wait())
	s.await(t, func() error {
		for _, n := range s.Brokers {
			if found, _ := filepath.Glob(s.Path(n.Name, "raft", "snapshots", "*.snap")); len(found) == 0 {
				return fmt.Errorf("broker %s has no snapshot", n.Name)
			}
		}
		return nil
	})
}

// awaitArchived waits until only the archive has the records of the closed shards of orders.
func (s *installation) awaitArchived(t *testing.T) {
	t.Helper()
	if !s.archive {
		return
	}
	s.await(t, func() error {
		for _, shard := range list(s.json(t, "stream", "describe", "orders"), "shardList") {
			if text(shard, "state") == "closed" && text(shard, "start") != text(shard, "end") {
				return fmt.Errorf("the disks still have records of %v", shard)
			}
		}
		return nil
	})
}

// restoreBackups lets a release with an archive make two backups, of which the second is incremental.
// The program under test restores the second one with and without an archive, and adds a third.
func restoreBackups(t *testing.T, s *installation) {
	location := s.Path("backups")
	s.start(t, s.program())
	w := begin(t, s)
	s.run(t, "backup", location)
	w.fill(t, s)
	s.awaitArchived(t)
	name := text(s.json(t, "backup", location), "name")
	before := w.view(t, s)
	s.stop(t, syscall.SIGKILL)
	w.handles = nil // a restored cluster accepts no receipt handle of its predecessor

	for name, r := range map[string]*installation{"to disks": s.restore(t, today, name, false), "to an archive": s.restore(t, today, name, true, three...)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if r.archive && len(linesBelow(t, r.Path("archive", "chunks"))) == 0 {
				t.Error("the restore has written no records to the archive")
			}
			r.start(t, today)
			r.awaitFeatureLevel(t)
			r.run(t, "cluster", "resume-deliveries", "--yes")
			if len(r.Brokers) == 1 { // a restored cluster may use its predecessor's location
				r.run(t, "backup", r.Path("backups"))
			}
			w.shows(t, r, before, true)
			w.clone().goOn(t, r)
			r.awaitHealthy(t)
		})
	}
	t.Run("incremental", func(t *testing.T) {
		t.Parallel()
		w := w.clone()
		s.start(t, today)
		w.put(t, s, "orders")
		report := s.json(t, "backup", location, "--verify")
		if copied, _ := strconv.Atoi(text(report, "newBytes")); copied == 0 || copied >= largeRecord/2 {
			t.Errorf("the backup must copy only the new records, but reports %v", report)
		}
		r := s.restore(t, today, text(report, "name"), false)
		r.start(t, today)
		r.run(t, "cluster", "resume-deliveries", "--yes")
		w.shows(t, r, w.view(t, s), true)
	})
}

// restore restores a backup of s as another site, which has copies of the keyring, the backups and the
// channel's bucket.
func (s *installation) restore(t *testing.T, p program, name string, archive bool, nodes ...string) *installation {
	f := s.features
	f.archive = archive
	r := newInstallation(t, p, f, nodes...)
	keyring, err := os.ReadFile(s.Path("keyring.yaml"))
	must(t, err)
	must(t, os.WriteFile(r.Path("keyring.yaml"), keyring, 0o600))
	for _, dir := range []string{"backups", "buckets"} {
		must(t, os.CopyFS(r.Path(dir), os.DirFS(s.Path(dir))))
	}
	args := []string{"restore", r.Path("backups"), "--backup", name}
	if archive {
		args = append(args, "--archive", r.Path("archive"))
	}
	if len(nodes) > 0 {
		args = append(args, "--nodes", strings.Join(nodes, ","))
	}
	for i, n := range r.Brokers {
		if report := r.json(t, append(args, "--node-id", n.Name, "--data-dir", r.Path(n.Name))...); i == 0 {
			args = append(args, "--cluster-id", text(report, "clusterId"))
		}
	}
	return r
}
