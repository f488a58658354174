package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// putNoise puts megabytes that do not compress.
func (r *rescue) putNoise(megabytes int) {
	data := make([]byte, 1_000_000)
	for range megabytes {
		rand.Read(data)
		r.put(string(data))
	}
}

// fillDisk leaves only some bytes of a small file system free, and returns the path of the file that takes the others.
func fillDisk(t *testing.T, dir string, free int64) string {
	f, err := os.Create(filepath.Join(dir, "filler"))
	must(t, err)
	defer f.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	info, err := f.Stat()
	must(t, err)
	must(t, f.Truncate(info.Size()-free))
	return f.Name()
}

// ageBackups moves the backups of a directory and all its files into the past.
func ageBackups(t *testing.T, location string, age time.Duration) {
	const layout = "20060102T150405.000Z"
	then := time.Now().Add(-2 * age)
	must(t, filepath.WalkDir(location, func(path string, e fs.DirEntry, err error) error {
		if err == nil {
			err = os.Chtimes(path, then, then)
		}
		if at, notBackup := time.Parse(layout, e.Name()); err == nil && notBackup == nil {
			err = os.Rename(path, filepath.Join(filepath.Dir(path), at.Add(-age).Format(layout)))
		}
		return err
	}))
}

func TestKeepFreesAFullLocation(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, "size=8m")
	r := newRescue(t)
	r.location = filepath.Join(disk, "backups")
	r.putNoise(3)
	r.operate("backup", r.location)
	r.use("stream", "trim", "orders", "--before", proctest.NextSecond().Format(time.RFC3339Nano), "--yes")
	proctest.NextSecond()
	r.operate("backup", r.location)
	ageBackups(t, r.location, 48*time.Hour)
	r.putNoise(2)
	fillDisk(t, disk, 0)

	_, stderr, status := proctest.Command(program, nil, "backup", r.location, "--keep", "7d", "--broker", r.operator)
	if status != 1 || !strings.Contains(stderr, "a shorter --keep") {
		t.Errorf("without old backups, the status is %d: %s", status, stderr)
	}
	r.operate("backup", r.location, "--keep", "1d", "--verify")
	r.restore("--as", "copy")
	r.expectExport("copy", r.export("orders"))
}

func TestRepeatedStreamRestoreLeavesRoomForOtherStreams(t *testing.T) {
	t.Parallel()
	disk := mountTmpfs(t, "size=192m")
	r := newRescue(t)
	r.use("stream", "encryption", "orders", "on")
	r.putNoise(32)
	r.use("stream", "encryption", "orders", "off")
	r.operate("backup", r.location)

	r.node = startIn(t, filepath.Join(disk, "data"), "--stream", "other:1", "--kms-keyring", r.keyring, "--journal-budget", "16MiB", "--disk-reserve", "16MiB")
	r.refuses("repeat this command to continue")
	filler := fillDisk(t, disk, 36<<20)
	probes := 0
	proctest.Eventually(t, func() error { // a new restore shows that the node has noticed the filler
		probes++
		_, stderr, _ := proctest.Command(program, nil, "stream", "restore", "orders", "--from", r.location, "--as", fmt.Sprint(probes), "--broker", r.operator)
		return lacks(stderr, "too little disk space")
	})
	r.refuses("too little disk space", "--kms-keyring", r.keyring)
	_, err := client(r.endpoint, once).PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: new("other"), PartitionKey: new("k"), Data: []byte("x")})
	must(t, err, os.Remove(filler))
	proctest.Eventually(t, func() error {
		out, stderr, _ := proctest.Command(program, nil, "stream", "restore", "orders", "--from", r.location, "--kms-keyring", r.keyring, "--broker", r.operator)
		return lacks(out+stderr, "32 records in 1 shard")
	})
}
