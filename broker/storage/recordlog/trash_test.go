package recordlog

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"shardstream/test/harness/memfs"
)

func TestTrashIsNotOverwrittenAfterAFailedStat_I16(t *testing.T) {
	fs := memfs.New()
	l := open(t, small(fs))
	must(t, replaceFile(fs, "/data", "a", []byte("a")), replaceFile(fs, "/data", "b", []byte("b")), l.toTrash("/data/a", "x"))
	fs.FailIf(func(op, name string) error {
		if op == "stat" && strings.HasPrefix(name, "/data/trash/") {
			return unix.EIO
		}
		return nil
	})
	err := l.toTrash("/data/b", "x")
	fs.FailIf(nil)
	if got := string(content(t, fs, "/data/trash/x")); got != "a" || !errors.Is(err, unix.EIO) {
		t.Fatalf("the trash has %q; error: %v", got, err)
	}
}

// SetAside can leave a stream's folder empty before its drop is durable. That is no missing mount.
func TestStartAfterAnInterruptedSetAside_I27(t *testing.T) {
	cfg := small(memfs.New())
	l := open(t, cfg)
	r := spilledReplica(t, l, 3)
	must(t, checkpointNow(l), l.moveAside(r.key))
	l = crashed(t, l, cfg)
	must(t, l.SetAside(l.KeysOf(r.key.Shard)))
	if len(l.Replicas()) > 0 {
		t.Fatal("the replica is still there")
	}
}
