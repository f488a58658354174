package model

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/faults/chaos/powerfs"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/proctest"
)

// onFaultyDisks kills the brokers, and calls f while powerfs serves their directories. Afterwards the
// brokers lose power.
func (w *world) onFaultyDisks(f func([]*powerfs.Mount)) {
	if err := powerfs.Available(); err != nil {
		w.note("omitted: %v", err)
		w.t.Run("faulty disks", func(t *testing.T) { t.Skip(err) }) // so that `make test` lists the omission
		return
	}
	w.endBrokers()
	var disks []*powerfs.Mount
	for _, n := range w.Brokers {
		platter := n.Dir + "-platter"
		w.must(errors.Join(os.Rename(n.Dir, platter), os.Mkdir(n.Dir, 0o755)))
		disk, err := powerfs.New(n.Dir, platter)
		w.must(err)
		defer func() {
			w.must(disk.Close())
			w.must(errors.Join(os.RemoveAll(filepath.Join(platter, ".powerfs")), datadir.Replace(n.Dir, platter)))
		}()
		disks = append(disks, disk)
	}
	defer w.endBrokers()
	f(disks)
}

func (w *world) failReads(s *stream) {
	w.onFaultyDisks(func(disks []*powerfs.Mount) {
		files := pick(w, []string{"J-*.log", "J-*.log", "*.seg", "*.tails"})
		w.note("%s", files)
		for _, disk := range disks {
			w.must(disk.Fail(powerfs.Failure{Op: powerfs.OpRead, Pattern: files, Skip: w.rand.IntN(2)}))
		}
		w.startImpaired(s)
	})
}

// hasLargeJournalFile reports whether a broker still has a file that a restore wrote with the default journal budget.
// Deleting it would free more than the reserve of fillDisks.
func (w *world) hasLargeJournalFile() bool {
	for _, n := range w.Brokers {
		files, err := os.ReadDir(filepath.Join(n.Dir, "journal"))
		w.must(err)
		for _, file := range files {
			if info, err := file.Info(); err == nil && info.Size() > 4<<20 {
				return true
			}
		}
	}
	return false
}

// fillDisks starts the brokers without a free byte. They must serve reads, and the purge that they
// advise must make room for puts.
func (w *world) fillDisks(s *stream) {
	w.onFaultyDisks(func(disks []*powerfs.Mount) {
		defer func(flags []string) { w.BrokerFlags = flags }(w.BrokerFlags)
		// A checkpoint frees up to the journal's budget, which must not end the shortage.
		w.BrokerFlags = append(w.BrokerFlags, "--disk-reserve", "8MiB", "--journal-budget", "4MiB")
		for _, n := range w.Brokers {
			if slices.Contains(n.Flags, "--archive") { // nor must the archive, by taking the ballast
				defer func(flags []string) { n.Flags = flags }(n.Flags)
				n.Flags = append(slices.Clone(n.Flags), "--archive-after", "24h")
			}
		}
		w.start()
		ballast, data := w.newName("ballast"), make([]byte, 1_000_000)
		rand.Read(data)
		proctest.CreateStream(w.t, w.api, ballast, 1)
		for puts := 0; puts < 20 || w.hasLargeJournalFile(); puts++ {
			if puts == 200 {
				w.must(errors.New("a journal keeps a file that exceeds its budget"))
			}
			_, err := w.api.PutRecord(w.t.Context(), &kinesis.PutRecordInput{StreamName: &ballast, PartitionKey: &ballast, Data: data})
			w.must(err)
		}
		w.settle()
		w.endBrokers()
		for _, disk := range disks {
			disk.Full(0)
		}
		w.launch(w.Brokers...)
		w.verify(s)
		w.reported(s)
		w.follow("stream purge", func(args []string) error {
			_, err := w.api.DeleteStream(w.t.Context(), &kinesis.DeleteStreamInput{StreamName: &ballast})
			w.must(err)
			_, err = w.operate(append(args, ballast, "--yes")...)
			return err
		})
		w.put(s, 4)
	})
}
