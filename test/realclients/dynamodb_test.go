package realclients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// dynamo is a running dynalite, which imitates DynamoDB. The KCL keeps its leases
// there.
type dynamo struct{ endpoint string }

// startDynamo starts dynalite and waits until it accepts requests.
func startDynamo(t *testing.T, r *row) *dynamo {
	t.Helper()
	r.needs(t, "dynalite")
	d := &dynamo{}
	serving := make(chan struct{})
	var once sync.Once
	p := launch(t, "dynalite", clientEnv(), func(line string) {
		if v, ok := strings.CutPrefix(line, "Dynalite listening at: "); ok {
			d.endpoint = v
			once.Do(func() { close(serving) })
		}
	}, "node", repository("test", "clients", "dynamodb", "serve.js"))
	select {
	case <-serving:
	case <-p.Exited:
		t.Fatal(p.Err())
	}
	return d
}

// attributes is a table item, keyed by attribute name and then by type: {"leaseKey": {"S": "x"}}.
type attributes map[string]map[string]any

// text returns the value of a string attribute, or "" if the item doesn't have it.
func (a attributes) text(name string) string {
	s, _ := a[name]["S"].(string)
	return s
}

// call makes one request, and decodes the answer into out unless out is nil.
func (d *dynamo) call(t *testing.T, operation string, in, out any) {
	t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, d.endpoint, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	req.Header.Set("X-Amz-Date", "20260101T000000Z")
	// Dynalite requires a header of this form but doesn't check the signature.
	req.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+accessKey+"/20260101/us-east-1/dynamodb/aws4_request, SignedHeaders=host, Signature=0")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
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
func (d *dynamo) items(t *testing.T, table string) []attributes {
	t.Helper()
	var out struct{ Items []attributes }
	d.call(t, "Scan", map[string]any{"TableName": table, "ConsistentRead": true}, &out)
	return out.Items
}

// createLeaseTable creates the table that KCL 3 keeps its leases in, with an index.
// KCL 3 would add that index to an existing table, which dynalite can't do.
func (d *dynamo) createLeaseTable(t *testing.T, name string) {
	t.Helper()
	type m = map[string]any
	d.call(t, "CreateTable", m{
		"TableName": name, "BillingMode": "PAY_PER_REQUEST",
		"AttributeDefinitions": []m{
			{"AttributeName": "leaseKey", "AttributeType": "S"}, {"AttributeName": "leaseOwner", "AttributeType": "S"},
		},
		"KeySchema": []m{{"AttributeName": "leaseKey", "KeyType": "HASH"}},
		"GlobalSecondaryIndexes": []m{{
			"IndexName": "LeaseOwnerToLeaseKeyIndex", "Projection": m{"ProjectionType": "KEYS_ONLY"},
			"KeySchema": []m{{"AttributeName": "leaseOwner", "KeyType": "HASH"}, {"AttributeName": "leaseKey", "KeyType": "RANGE"}},
		}},
	}, nil)
}
