package operate

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/broker"
	"shardstream/broker/backup"
	"shardstream/cmd/internal/cli"
	"shardstream/internal/bucket"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// offlineShards is a cluster whose shards have no leaders.
type offlineShards struct{ backup.Source }

func (offlineShards) Locate(context.Context, stream.ShardID, pb.Position) (uint64, error) {
	return 0, backup.ErrUnreadable
}

func runCommand(t *testing.T, args ...string) (status int, stdout, stderr string) {
	var grammar struct {
		Backup  BackupCmd  `cmd:""`
		Restore RestoreCmd `cmd:""`
		Cluster ClusterCmd `cmd:""`
	}
	var out, errs strings.Builder
	parser, err := cli.NewParser(&grammar, kong.Writers(&out, &errs))
	must(t, err)
	command, err := parser.Parse(args)
	must(t, err)
	err = command.Run(&cli.Env{Ctx: t.Context(), Stdout: &out, Stderr: &errs, Log: slog.New(slog.NewTextHandler(&errs, nil))})
	return parser.Finish(t.Context(), command, err), out.String(), errs.String()
}

func TestBackupAndRestoreSayWhatIsWrong(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	b, err := broker.Open(t.Context(), broker.Config{
		DataDir: t.TempDir(), DefaultNodeID: "n", Lone: true, GRPCListener: l, JournalBudget: 16 << 20, DiskReserve: 1,
	})
	must(t, err)
	defer b.Close(context.Background())
	must(t, b.EnsureStream(t.Context(), "s", 1))
	dir, file, at := t.TempDir(), filepath.Join(t.TempDir(), "file"), "--broker="+l.Addr().String()
	says := func(status int, want string, args ...string) string {
		t.Helper()
		code, out, errs := runCommand(t, args...)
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
	says(1, "all streams would be empty. Nothing was changed. To proceed anyway, add --accept-loss empty", "restore", dir, "--dry-run", "--until", "2001-01-01T00:00:00Z")
	says(0, "omits the records that arrived after 2001-01-01T00:00:00Z", "restore", dir, "--dry-run", "--until", "@978307200",
		"--accept-loss", "empty")
	says(0, "Z --accept-loss empty --cluster-id", "restore", dir, "--until", "2h", "--accept-loss", "empty",
		"--nodes", "a,b", "--node-id", "a", "--data-dir", t.TempDir())
	says(2, "give a date", "restore", dir, "--until", "2h", "--cluster-id", "x")
	says(2, "write 2026-03-01T00:00 or 2026-03-01T23:59:59.999", "restore", dir, "--dry-run", "--until", "2026-03-01")
	says(2, "the start or the end of that day", "restore", dir, "--dry-run", "--until", "yesterday")
	says(2, "give a date", "restore", dir, "--until", "00:00", "--seed", "6ba7b810-9dad-41d1-80b4-00c04fd430c8")

	drill := &backupReport{Result: backup.Result{Rival: made.Cluster}}
	drill.FromCluster = made.Cluster
	if err := (&BackupCmd{DropCluster: []string{made.Cluster}}).deleteOld(&cli.Env{Ctx: t.Context()}, bucket.Dir(dir),
		drill); err == nil || drill.DeletedBackups > 0 {
		t.Fatalf("a drill has deleted %d backups of the running cluster: %v", drill.DeletedBackups, err)
	}

	must(t, os.WriteFile(file, nil, 0o600))
	says(1, "not a directory", "backup", file, at)
	says(0, "the last backup to "+file+" has failed", "cluster", "status", at)
	says(0, "has forgotten", "backup", file, at, "--forget")
	if out := says(0, "healthy", "cluster", "status", at); strings.Contains(out, file) {
		t.Errorf("after --forget:\n%s", out)
	}

	cluster := &backup.Cluster{Brokers: []string{l.Addr().String()}}
	defer cluster.Close()
	var r backupReport
	if err := new(BackupCmd).backUp(&cli.Env{Ctx: t.Context(), Stderr: io.Discard}, bucket.Dir(dir), offlineShards{cluster}, dir,
		&r); err == nil || r.Name == "" {
		t.Fatalf("a backup with a gap: %+v, %v", r, err)
	}
	const omission = "lacks the records of s/shardId-000000000000 from offset 0 on"
	target := filepath.Join(t.TempDir(), "data")
	says(1, omission, "restore", dir, "--dry-run")
	says(1, "add --accept-loss incomplete", "restore", dir, "--data-dir", target)
	if _, err := os.Stat(target); err == nil {
		t.Error("the refused restore has created its data directory")
	}
	says(0, "INCOMPLETE: the backup "+omission, "restore", dir, "--data-dir", target, "--accept-loss", "incomplete")
	if out := says(0, r.Name+"  incomplete", "restore", dir, "--list"); out != made.Name+"\n"+r.Name+"\n" {
		t.Errorf("scripts get %q", out)
	}

	for _, c := range []struct {
		yes    bool
		answer string
		want   int
	}{{false, "", 0}, {false, "yes\n", 0}, {true, "", 2}} {
		var r backupReport
		e := &cli.Env{Ctx: t.Context(), Stdin: strings.NewReader(c.answer)}
		err := (&BackupCmd{DropCluster: []string{made.Cluster}, ConfirmFlag: cli.ConfirmFlag{Yes: c.yes}}).deleteOld(e, bucket.Dir(dir), &r)
		if r.DeletedBackups != c.want || (err == nil) != c.yes || !c.yes && !strings.Contains(err.Error(), "deletes 2 backups") {
			t.Errorf("%+v: deleted %d backups, %v", c, r.DeletedBackups, err)
		}
	}
}
