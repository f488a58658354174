package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// olderCopy runs a node twice. It returns a copy of its directory from between the runs, with the newest journal.
func olderCopy(t *testing.T, first, second func(*Broker)) string {
	dir, copied := t.TempDir(), t.TempDir()
	b := open(t, dir)
	first(b)
	closeBroker(t, b)
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	b = open(t, dir)
	second(b)
	must(t, b.shutDown(t.Context())) // after a checkpoint, the next start would already fail for the missing segments
	journal := filepath.Join(copied, "journal")
	must(t, errors.Join(os.RemoveAll(journal), os.CopyFS(journal, os.DirFS(filepath.Join(dir, "journal")))))
	return copied
}

func TestOlderMetadataIsRefused_I4(t *testing.T) {
	use := func(b *Broker) { put(t, b, streamNamed(t, b, "orders", 1), 0, "a") }
	copied := olderCopy(t, use, use)
	b, err := Open(t.Context(), Config{DataDir: copied, DefaultNodeID: "test", Lone: true})
	if err == nil {
		closeBroker(t, b)
	}
	if err == nil || !strings.Contains(err.Error(), "is older than the records") {
		t.Fatalf("the start returns %v", err)
	}
}

func TestNewStreamGetsNoRecordsOfAForgottenOne_I8(t *testing.T) {
	copied := olderCopy(t, func(*Broker) {}, func(b *Broker) { put(t, b, streamNamed(t, b, "payroll", 1), 0, "secret") })
	closeBroker(t, open(t, copied)) // the finding outlasts a restart
	b := open(t, copied)
	defer closeBroker(t, b)
	if kept, _ := filepath.Glob(filepath.Join(copied, "trash", "aside-*", "*.seg")); len(kept) != 1 {
		t.Fatalf("trash/ has %v", kept)
	}
	s := streamNamed(t, b, "orders", 1)
	put(t, b, s, 0, "new")
	awaitRead(t, b, s, 0, "[new]")

	note := filepath.Join(copied, "trash", "FORGOTTEN")
	if f := findingWith(t, b, "metadata is older"); f.Severity != health.Critical || !strings.Contains(f.Do, note) {
		t.Fatalf("the finding is %+v", f)
	}
	must(t, os.Remove(note))
	if f := findingWith(t, b, "metadata is older"); f.What != "" {
		t.Errorf("the advice does not end %+v", f)
	}
}

// findingWith returns the finding of `cluster status` that has a text, or the zero value.
func findingWith(t *testing.T, b *Broker, what string) health.Finding {
	t.Helper()
	status, err := b.Cluster().NodeStatus(t.Context(), &pb.NodeStatusRequest{Replicas: true})
	must(t, err)
	v := &health.View{Meta: new(metadata.View).Apply(metadata.Diff(nil, b.meta.State()))}
	v.AskNodesWith(func(*pb.Broker) (*pb.NodeStatusResponse, string) { return status, "" })
	for _, f := range health.Examine(v).Findings {
		if strings.Contains(f.What, what) {
			return f
		}
	}
	return health.Finding{}
}
