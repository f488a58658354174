package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/broker"
	"shardstream/broker/backup"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// offlineShards is a cluster whose shards have no leaders.
type offlineShards struct{ backup.Source }

func (offlineShards) Locate(context.Context, stream.ShardID, pb.Position) (uint64, error) {
	return 0, backup.ErrUnreadable
}

func TestBackupAndRestoreSayWhatIsWrong(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	b, err := broker.Open(t.Context(), broker.Config{DataDir: t.TempDir(), DefaultNodeID: "n", Lone: true, GRPCListener: l, JournalBudget: 16 << 20, DiskReserve: 1})
	must(t, err)
	defer b.Close(context.Background())
	must(t, b.EnsureStream(t.Context(), "s", 1))
	dir, file, at := t.TempDir(), filepath.Join(t.TempDir(), "file"), "--broker="+l.Addr().String()
	says := func(status int, want string, args ...string) string {
		t.Helper()
		code, out, errs := runCLI(t, "", args...)
		if code != status || !strings.Contains(out+errs, want) {
			t.Fatalf("%v: got status %d, want %d and %q:\n%s%s", args, code, status, want, out, errs)
		}
		return out
	}
	var made struct{ Name, Cluster string }
	must(t, json.Unmarshal([]byte(says(0, "", "backup", dir, at, "--json")), &made))
	says(0, "made by cluster "+made.Cluster, "restore", dir, "--dry-run")
	says(0, made.Name+"  complete  "+made.Cluster, "restore", dir, "--list", "--long")
	says(1, "names this cluster", "backup", dir, at, "--dry-run", "--drop-cluster", made.Cluster)
	says(2, "want a cluster's whole id", "backup", dir, at, "--drop-cluster", "..")
	says(2, "neither a directory nor s3://", "backup", "s3:/bucket/prefix", at, "--dry-run")
	says(0, "before the backup's first record", "restore", dir, "--dry-run", "--until", "2001-01-01T00:00:00Z")

	drill := &backupReport{Result: backup.Result{Rival: made.Cluster}}
	drill.FromCluster = made.Cluster
	if err := (&backupCmd{DropCluster: []string{made.Cluster}}).deleteOld(&env{ctx: t.Context()}, bucket.Dir(dir), drill); err == nil || drill.DeletedBackups > 0 {
		t.Fatalf("a drill has deleted %d backups of the running cluster: %v", drill.DeletedBackups, err)
	}

	writeFile(t, file, "")
	says(1, "not a directory", "backup", file, at)
	says(0, "the last backup to "+file+" has failed", "cluster", "status", at)
	says(0, "has forgotten", "backup", file, at, "--forget")
	if out := says(0, "healthy", "cluster", "status", at); strings.Contains(out, "backup") {
		t.Errorf("after --forget:\n%s", out)
	}

	cluster := &backup.Cluster{Brokers: []string{l.Addr().String()}}
	defer cluster.Close()
	var r backupReport
	if err := new(backupCmd).backUp(&env{ctx: t.Context(), stderr: io.Discard}, bucket.Dir(dir), offlineShards{cluster}, dir, &r); err == nil || r.Name == "" {
		t.Fatalf("a backup with a gap: %+v, %v", r, err)
	}
	says(0, "INCOMPLETE: the backup lacks the records of s/shardId-000000000000 from offset 0 on", "restore", dir, "--dry-run")
	if out := says(0, r.Name+"  incomplete", "restore", dir, "--list"); out != made.Name+"\n"+r.Name+"\n" {
		t.Errorf("scripts get %q", out)
	}
}
