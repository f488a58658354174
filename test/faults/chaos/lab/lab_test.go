//go:build linux

package lab

import (
	"context"
	"os"
	"testing"
	"time"

	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

func TestLab(t *testing.T) {
	form.Slow(t)
	if os.Getuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	dir := t.TempDir()
	program := proctest.Build(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	l, err := New(ctx, Config{Dir: dir, Program: program, Brokers: 3, Gateways: 2, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if s, err := l.Status(ctx); err != nil || s.Nodes[0].TLSMode != "require" {
		t.Fatal("the cluster does not require TLS:", s, err)
	}
	b := l.RaftLeader(ctx)
	if b == nil {
		t.Fatal("there is no raft leader")
	}
	b.Kill()
	if s, err := l.Status(ctx); err != nil || s.Healthy {
		t.Fatal(s, err)
	}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	if err := l.Healthy(ctx); err != nil {
		t.Fatal(err)
	}
	if c := b.Crashes(); len(c) > 0 {
		t.Error(c)
	}
}
