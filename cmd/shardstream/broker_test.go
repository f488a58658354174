package main

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"shardstream/cmd/internal/serve"
)

// TestGatewayOfABroker encrypts a stream through the gateway in a broker's process.
func TestGatewayOfABroker(t *testing.T) {
	keyring := filepath.Join(t.TempDir(), "keyring.yaml")
	if status, _, stderr := runCLI(t, "", "keyring", "init", keyring); status != exitOK {
		t.Fatal(stderr)
	}
	b := startCommand(t, "broker", "--data-dir", filepath.Join(t.TempDir(), "data"), "--bootstrap-expect", "1", "--advertise", "127.0.0.1",
		"--grpc-listen", "127.0.0.1:0", "--raft-listen", "127.0.0.1:0", "--gossip-listen", "127.0.0.1:0", "--http-listen", "",
		"--gateway-listen", "127.0.0.1:0", "--transition-delay", "0", "--kms-keyring", keyring)
	endpoint := b.printed(`endpoint: (\S+)`)
	b.printed(`(?m)^(ready)$`)
	for _, call := range [][3]string{
		{"CreateStream", `{"StreamName":"s","ShardCount":1}`, ""},
		{"StartStreamEncryption", `{"StreamName":"s","EncryptionType":"KMS","KeyId":"alias/aws/kinesis"}`, ""},
		{"PutRecord", `{"StreamName":"s","PartitionKey":"k","Data":"eA=="}`, `"EncryptionType":"KMS"`},
	} {
		eventuallyCalls(t, endpoint, call[0], call[1], call[2])
	}
}

// eventuallyCalls repeats a call while the stream is still in a transition.
func eventuallyCalls(t *testing.T, endpoint, op, in, want string) {
	t.Helper()
	for t.Context().Err() == nil {
		code, body := callKinesis(t, endpoint, op, in)
		if strings.Contains(body, "ResourceInUse") || strings.Contains(body, "ResourceNotFound") {
			continue
		}
		if code != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %s", op, code, body)
		}
		return
	}
}

// TestGatewayFlagsAreTheSame checks that a gateway has the same flags wherever it runs.
func TestGatewayFlagsAreTheSame(t *testing.T) {
	own := []string{"Listen", "Brokers"}                      // a broker has --gateway-listen, and its gateway calls the broker itself
	own = append(own, "PlaygroundNodes", "PlaygroundBuckets") // the playground runs its gateway as a separate process
	of := func(command any) (names []string) {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(command)) {
			if !f.Anonymous && f.IsExported() {
				names = append(names, f.Name)
			}
		}
		return names
	}
	inBroker := of(serve.BrokerCmd{})
	for _, name := range of(serve.GatewayCmd{}) {
		if !slices.Contains(inBroker, name) && !slices.Contains(own, name) {
			t.Errorf("broker --gateway-listen has no flag for %s", name)
		}
	}
}
