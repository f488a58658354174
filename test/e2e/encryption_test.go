package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/datadir"
	"shardstream/test/harness/proctest"
)

// holds reports whether a file below a directory contains the text.
func holds(t *testing.T, dir, text string) bool {
	t.Helper()
	found := false
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		found = found || datadir.Index(content, text) >= 0
		return err
	})
	must(t, err)
	return found
}

// awaitStream waits until a stream is ACTIVE and has this encryption.
func awaitStream(t *testing.T, c *kinesis.Client, name string, encryption types.EncryptionType) {
	t.Helper()
	proctest.Eventually(t, func() error {
		if got := proctest.AwaitActive(t, c, name).EncryptionType; got != encryption {
			return fmt.Errorf("the stream has encryption %s", got)
		}
		return nil
	})
}

// encrypt starts the encryption of a stream and waits until the stream is ACTIVE.
func encrypt(t *testing.T, c *kinesis.Client, name, key string) {
	t.Helper()
	if _, err := c.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{StreamName: &name, KeyId: &key, EncryptionType: types.EncryptionTypeKms}); err != nil {
		t.Fatal(err)
	}
	awaitStream(t, c, name, types.EncryptionTypeKms)
}

// TestSmokeEncryptionAtRest checks that records put under encryption never reach the disk as plaintext,
// and that reading them needs an enabled key in the keyring.
func TestSmokeEncryptionAtRest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startIn(t, dir, "--transition-delay", "1ms", "--journal-budget", "67108864", "--compression", "off") // compression hides text too
	c := client(n.endpoint)
	name, key, kms := "s", "alias/aws/kinesis", types.EncryptionTypeKms
	proctest.CreateStream(t, c, name, 1)
	want := ""
	put := func(phase string, encryption types.EncryptionType) {
		t.Helper()
		var entries []types.PutRecordsRequestEntry
		for i := range 100 {
			partitionKey := fmt.Sprintf("%s-partition-key-%d", phase, i)
			entries = append(entries, types.PutRecordsRequestEntry{PartitionKey: &partitionKey, Data: fmt.Appendf(nil, "%s-data-%d", phase, i)})
			want += string(entries[i].Data) + " " + string(encryption) + "\n"
		}
		out, err := c.PutRecords(t.Context(), &kinesis.PutRecordsInput{StreamName: &name, Records: entries})
		if err != nil || *out.FailedRecordCount != 0 || out.EncryptionType != encryption {
			t.Fatalf("%+v, %v", out, err)
		}
	}
	read := func() (string, error) {
		it, err := c.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{StreamName: &name, ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeTrimHorizon})
		if err != nil {
			return "", err
		}
		got, next := "", it.ShardIterator
		for {
			out, err := c.GetRecords(t.Context(), &kinesis.GetRecordsInput{ShardIterator: next})
			if err != nil {
				return "", err
			}
			for _, r := range out.Records {
				got += string(r.Data) + " " + string(r.EncryptionType) + "\n"
			}
			if next = out.NextShardIterator; len(out.Records) == 0 {
				return got, nil
			}
		}
	}
	mustRead := func(when string) {
		t.Helper()
		if got, err := read(); err != nil || got != want {
			t.Fatalf("%s: got %s, want %s, %v", when, got, want, err)
		}
	}

	put("before", "")
	encrypt(t, c, name, key)
	put("hidden", kms)
	// Rotate the key, so that the stream gets another data key.
	keyring := filepath.Join(dir, "keyring.yaml")
	succeeds(t, "keyring", "rotate", keyring, key)
	encrypt(t, c, name, key)
	put("rotated", kms)
	if _, err := c.StopStreamEncryption(t.Context(), &kinesis.StopStreamEncryptionInput{StreamName: &name, KeyId: &key, EncryptionType: kms}); err != nil {
		t.Fatal(err)
	}
	awaitStream(t, c, name, types.EncryptionTypeNone)
	put("after", "")
	mustRead("at first")

	// After a kill, the records are in the journal. After a clean stop, they are in segments.
	for _, end := range []func(){func() { n.Kill(t) }, func() { n.Stop(t, syscall.SIGTERM) }} {
		end()
		for _, phase := range []string{"before", "hidden", "rotated", "after"} {
			for _, text := range []string{phase + "-data", phase + "-partition-key"} {
				if plain := phase == "before" || phase == "after"; holds(t, dir, text) != plain {
					t.Errorf("%q is on the disk: %v", text, !plain)
				}
			}
		}
		n.restart(t)
		mustRead("after a restart")
	}

	// Disable the key, and then remove the keyring.
	c = client(n.endpoint, once)
	refused := func(code string) {
		t.Helper()
		proctest.Eventually(t, func() error {
			_, err := c.StartStreamEncryption(t.Context(), &kinesis.StartStreamEncryptionInput{StreamName: &name, KeyId: &key, EncryptionType: kms})
			if got := proctest.Code(err); got != code {
				return fmt.Errorf("starting encryption: %s, want %s", got, code)
			}
			if got, err := read(); proctest.Code(err) != code {
				return fmt.Errorf("reading: %w, want %s; read %d bytes", err, code, len(got))
			}
			return nil
		})
	}
	succeeds(t, "keyring", "state", keyring, key, "disabled")
	refused("KMSDisabledException")
	succeeds(t, "keyring", "state", keyring, key, "pending-deletion")
	refused("KMSInvalidStateException")
	succeeds(t, "keyring", "state", keyring, key, "enabled")
	proctest.Eventually(t, func() error { _, err := read(); return err })
	mustRead("enabled again")
	aside := filepath.Join(t.TempDir(), "keyring.yaml")
	must(t, os.Rename(keyring, aside))
	proctest.Eventually(t, func() error {
		var gone *types.KMSNotFoundException
		if _, err := read(); !errors.As(err, &gone) {
			return fmt.Errorf("without a keyring: %w", err)
		}
		return nil
	})
	must(t, os.Rename(aside, keyring))
	proctest.Eventually(t, func() error { _, err := read(); return err })
	mustRead("with its keyring")
	if text := n.Output(); strings.Contains(text, "hidden-data") {
		t.Error("the log contains data of records")
	}
}

// keyService is a fake AWS KMS that wraps data keys by inverting their bits.
type keyService struct{ disabled atomic.Bool }

func (s *keyService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct{ CiphertextBlob []byte }
	_ = json.NewDecoder(r.Body).Decode(&in)
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	if s.disabled.Load() {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"__type":"DisabledException","message":"the key is disabled."}`)
		return
	}
	plain := bytes.Repeat([]byte{7}, 32)
	if strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".Decrypt") {
		plain = in.CiphertextBlob
		for i := range plain {
			plain[i] ^= 0xff
		}
	}
	wrapped := bytes.Clone(plain)
	for i := range wrapped {
		wrapped[i] ^= 0xff
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"KeyId": "k", "Plaintext": plain, "CiphertextBlob": wrapped})
}

// TestKeysOfAService disables a key of a key service. A gateway that has already unwrapped the data
// key must still accept puts. After a restart, the gateway must refuse them.
func TestKeysOfAService(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	service := &keyService{}
	server := httptest.NewServer(service)
	t.Cleanup(server.Close)
	n := startIn(t, t.TempDir(), "--transition-delay", "0s", "--kms-endpoint", server.URL, "--kms-region", "eu-central-1", "--stream", "s")
	c := client(n.endpoint, once)
	name := "s"
	encrypt(t, c, name, "alias/k")
	put := func() (types.EncryptionType, error) {
		out, err := c.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: &name, PartitionKey: new("k"), Data: []byte("x")})
		if err != nil {
			return "", err
		}
		return out.EncryptionType, nil
	}
	if got, err := put(); err != nil || got != types.EncryptionTypeKms {
		t.Fatal(got, err)
	}
	service.disabled.Store(true)
	if _, err := put(); err != nil {
		t.Errorf("a gateway that has the data key: %v", err)
	}
	n.Kill(t)
	n.restart(t)
	if _, err := put(); proctest.Code(err) != "KMSDisabledException" {
		t.Errorf("a gateway without the data key: %v", err)
	}
	service.disabled.Store(false)
	proctest.Eventually(t, func() error { _, err := put(); return err })
}
