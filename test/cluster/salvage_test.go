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
func TestAdviceSalvagesALastCopy_I29(t *testing.T) { salvage(t, false) }

// TestSalvageOfACorruptLastCopy_I29 does the same without encryption, and flips a bit in the second of these records.
func TestSalvageOfACorruptLastCopy_I29(t *testing.T) { salvage(t, true) }

func salvage(t *testing.T, corrupt bool) {
	t.Parallel()
	dir := t.TempDir()
	keyring, file := filepath.Join(dir, "keys.yaml"), filepath.Join(dir, "saved.jsonl")
	d := &disaster{t: t}
	d.run("keyring", "init", keyring)
	c := startClusterOf(t, 3, nil, append([]string{"--kms-keyring", keyring}, patientGateway...)...)
	d.cluster = c
	c.createStream(t, stream, 1)
	k := c.client()
	if !corrupt {
		if _, err := k.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{
			StreamName: aws.String(stream), EncryptionType: "KMS", KeyId: aws.String("alias/aws/kinesis"),
		}); err != nil {
			t.Fatal(err)
		}
	}
	put := func(data string) (sequence string) {
		proctest.Eventually(t, func() error {
			out, err := k.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: aws.String(stream), PartitionKey: aws.String("key of " + data), Data: []byte(data)})
			if err != nil || !corrupt && out.EncryptionType != "KMS" {
				return fmt.Errorf("no encrypted put: %v", err)
			}
			sequence = *out.SequenceNumber
			return nil
		})
		return sequence
	}
	older, intact, late := c.Brokers[0], c.Brokers[1], c.Brokers[2]
	late.Kill(t)
	put("old")
	// The snapshot's metadata will be the majority's, so no noted frame gives it away.
	snapshot := func(n *broker) {
		n.Signal(t, syscall.SIGSTOP)
		defer n.Signal(t, syscall.SIGCONT)
		proctest.Eventually(t, func() error {
			return errors.Join(os.RemoveAll(filepath.Join(dir, n.Name)), os.CopyFS(filepath.Join(dir, n.Name), os.DirFS(n.Dir)))
		})
	}
	snapshot(older)
	want := make(map[string]string)
	for _, data := range []string{"a", "b", "c"} {
		want[put(data)] = data
	}
	older.Kill(t)
	intact.Kill(t)
	must(t, errors.Join(os.RemoveAll(older.Dir), os.Rename(filepath.Join(dir, older.Name), older.Dir)))
	older.Start(t)
	late.StartAndWait(t)
	put("new")
	if corrupt {
		flipInJournal(t, intact.Dir, "key of b")
		maps.DeleteFunc(want, func(_, data string) bool { return data == "b" })
	}
	intact.StartAndWait(t)

	const what = "broker node-2 has the last copy of 3 records"
	args := c.advised(t, what, "cluster salvage")
	args[slices.Index(args, "--to")+1] = file
	c.refused(t, "cluster salvage", "recover")
	obstacle, cure := "--kms-keyring", append(slices.Clone(args), "--kms-keyring", keyring)
	if corrupt {
		obstacle, cure = "saved 2 of 3", []string{"cluster", "salvage", "--release", "--yes"}
	}
	for why, args := range map[string][]string{obstacle: args, "add --yes": {"cluster", "salvage", "--release"}} {
		if _, errs, code := proctest.Command(program, nil, append(args, "--broker", c.Addresses())...); code != 1 || !strings.Contains(errs, why) {
			t.Errorf("%v: status %d: %s", args, code, errs)
		}
	}
	c.obey(t, cure)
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
	if err != nil || !maps.Equal(got, want) || !strings.Contains(string(lines), `"partitionKey":"key of a"`) {
		t.Errorf("saved %s, want %v; %v", lines, want, err)
	}
	preview, errs, code := proctest.Command(program, nil, "put", stream, file, "--format", "export", "--dry-run")
	if code != 0 || !strings.Contains(preview, "key of a  a\n") {
		t.Errorf("put does not read the file: status %d: %s%s", code, preview, errs)
	}
}

// flipInJournal flips a bit of a text in the journal of a data directory.
func flipInJournal(t *testing.T, dir, text string) {
	files, _ := filepath.Glob(filepath.Join(dir, "journal", "*.log"))
	for _, name := range files {
		raw, _ := os.ReadFile(name)
		if i := bytes.Index(raw, []byte(text)); i >= 0 {
			raw[i] ^= 1
			must(t, os.WriteFile(name, raw, 0o644))
			return
		}
	}
	t.Fatalf("the journal lacks %q", text)
}
