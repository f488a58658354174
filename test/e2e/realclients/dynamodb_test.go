package realclients

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// attributes is a table item, keyed by attribute name and then by type: {"leaseKey": {"S": "x"}}.
type attributes map[string]map[string]any

// text returns the value of a string attribute, or "" if the item doesn't have it.
func (a attributes) text(name string) string {
	s, _ := a[name]["S"].(string)
	return s
}

// call makes one request to the lease store, and decodes the answer into out unless out is nil.
func (s *server) call(t *testing.T, operation string, in, out any) {
	t.Helper()
	body, err := json.Marshal(in)
	must(t, err)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.endpoint, bytes.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	key := aws.Credentials{AccessKeyID: accessKey, SecretAccessKey: secretKey}
	if err := v4.NewSigner().SignHTTP(t.Context(), key, req, fmt.Sprintf("%x", sha256.Sum256(body)), "dynamodb", "us-east-1", time.Now()); err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, answer)
	}
	if err == nil && out != nil {
		err = json.Unmarshal(answer, out)
	}
	if err != nil {
		t.Fatalf("%s: %v", operation, err)
	}
}

// items returns all items of a small table.
func (s *server) items(t *testing.T, table string) []attributes {
	t.Helper()
	var out struct{ Items []attributes }
	s.call(t, "Scan", map[string]any{"TableName": table, "ConsistentRead": true}, &out)
	return out.Items
}

// createHarlowTable creates a table for the checkpoints of harlow/kinesis-consumer or Telegraf.
func (s *server) createHarlowTable(t *testing.T, name string) {
	t.Helper()
	s.call(t, "CreateTable", map[string]any{
		"TableName": name, "BillingMode": "PAY_PER_REQUEST",
		"AttributeDefinitions": []map[string]string{{"AttributeName": "namespace", "AttributeType": "S"}, {"AttributeName": "shard_id", "AttributeType": "S"}},
		"KeySchema":            []map[string]string{{"AttributeName": "namespace", "KeyType": "HASH"}, {"AttributeName": "shard_id", "KeyType": "RANGE"}},
	}, nil)
}
