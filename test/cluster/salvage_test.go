package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/proctest"
)

// TestAdviceSalvagesALastCopy_I29 lets an encrypted stream continue without the only broker that has its last records.
func TestAdviceSalvagesALastCopy_I29(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	keyring, file := filepath.Join(dir, "keys.yaml"), filepath.Join(dir, "saved.jsonl")
	d := &disaster{t: t}
	d.run("keyring", "init", keyring)
	c := startCluster(t, 3, append([]string{"--kms-keyring", keyring}, patientGateway...)...)
	d.cluster = c
	c.createStream(t, stream, 1)
	k := c.client()
	if _, err := k.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{
		StreamName: aws.String(stream), EncryptionType: "KMS", KeyId: aws.String("alias/aws/kinesis"),
	}); err != nil {
		t.Fatal(err)
	}
	put := func(data string) (sequence string) {
		proctest.Eventually(t, func() error {
			out, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String(stream), PartitionKey: aws.String("key"), Data: []byte(data)})
			if err != nil || out.EncryptionType != "KMS" {
				return fmt.Errorf("no encrypted put: %v", err)
			}
			sequence = *out.SequenceNumber
			return nil
		})
		return sequence
	}
	older, intact, late := c.nodes[0], c.nodes[1], c.nodes[2]
	late.Kill(t)
	put("old")
	// The snapshot's metadata will be the majority's, so no noted frame gives it away.
	snapshot := func(n *broker) {
		n.Signal(t, syscall.SIGSTOP)
		defer n.Signal(t, syscall.SIGCONT)
		proctest.Eventually(t, func() error {
			return errors.Join(os.RemoveAll(filepath.Join(dir, n.name)), os.CopyFS(filepath.Join(dir, n.name), os.DirFS(d.dataDir(n))))
		})
	}
	snapshot(older)
	want := make(map[string]string)
	for _, data := range []string{"a", "b", "c"} {
		want[put(data)] = data
	}
	older.Kill(t)
	intact.Kill(t)
	if err := errors.Join(os.RemoveAll(d.dataDir(older)), os.Rename(filepath.Join(dir, older.name), d.dataDir(older))); err != nil {
		t.Fatal(err)
	}
	older.start(t)
	late.startAndWait(t)
	put("new")
	intact.startAndWait(t)

	const what = "broker node-2 has the last copy of 3 records"
	args := c.advised(t, what, "cluster salvage")
	args[slices.Index(args, "--to")+1] = file
	c.refused(t, "cluster salvage", "recover")
	for why, args := range map[string][]string{"--kms-keyring": args, "not confirmed": {"cluster", "salvage", "--release"}} {
		if _, errs, code := proctest.Command(program, nil, append(args, "--broker", c.brokers())...); code != 1 || !strings.Contains(errs, why) {
			t.Errorf("%v: status %d: %s", args, code, errs)
		}
	}
	c.obey(t, append(args, "--kms-keyring", keyring))
	c.awaitHealthy(t)
	lines, err := os.ReadFile(file)
	got := make(map[string]string)
	for line := range bytes.Lines(lines) {
		var r struct {
			SequenceNumber string
			Data           []byte
		}
		err = errors.Join(err, json.Unmarshal(line, &r))
		got[r.SequenceNumber] = string(r.Data)
	}
	if err != nil || !maps.Equal(got, want) || !strings.Contains(string(lines), `"partitionKey":"key"`) {
		t.Errorf("saved %s, want %v; %v", lines, want, err)
	}
}
