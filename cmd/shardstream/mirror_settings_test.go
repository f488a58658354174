package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

const settingsKeys = `keys:
- {access-key: ADMIN, secret-key: s}
- {access-key: SITE, secret-key: s, streams: ["*"], leases: ["*"],
   actions: [DescribeStreamSummary, ListShards, ListStreams, GetShardIterator, GetRecords, DescribeQueue, DescribeChannel, ListStreamConsumers,
     GetResourcePolicy, ListTagsForResource, "lambda:ListTags", "lambda:GetEventSourceMapping", "dynamodb:Scan", "dynamodb:DescribeTable"]}
- {access-key: READER, secret-key: s, streams: ["*"], actions: [DescribeStreamSummary, ListShards, GetShardIterator, GetRecords, CreateStream]}
`

func TestCopyOfSettingsRespectsPermissions(t *testing.T) {
	useKey(t, "ADMIN")
	dir := t.TempDir()
	keyring, roles := filepath.Join(dir, "keyring.yaml"), filepath.Join(dir, "roles.yaml")
	expectCLI(t, "keyring init "+keyring, exitOK)
	expectCLI(t, "keyring add --alias alias/cards "+keyring, exitOK)
	source := startNode(t, append(withKeys(t, settingsKeys), append(startFunction(t), "--queues-on-provisioned", "--stream=cards:1", "--kms-keyring", keyring)...)...)
	there := source.at(t)
	source.fill()
	there("stream tags orders team=shop", exitOK)
	there("stream encryption cards on --key-id alias/cards", exitOK)
	there("mapping create charge orders --paused", exitOK)
	there("queue create jobs orders", exitOK)
	source.expect("ADMIN", "POST kinesis/RegisterStreamConsumer", `{"StreamARN":"`+ordersARN+`","ConsumerName":"reader"}`, "200")
	policy := `{"Statement":[{"Effect":"Deny","Principal":{"AWS":"111122223333"},"Action":"kinesis:GetRecords","Resource":"` + ordersARN + `"}]}`
	source.expect("ADMIN", "POST kinesis/PutResourcePolicy", fmt.Sprintf(`{"ResourceARN":%q,"Policy":%q}`, ordersARN, policy), "200")

	// This key sees no tag, no policy and no consumer.
	source.expect("READER", "GET streams/orders/inventory", "", `"resources":[{"kind":"stream","hidden":["tags","policy"],"stream":{`, `"warmMiBps":0}}]`)

	role := func(key string) string {
		return fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/%s", access-key: %[1]s, secret-key: s, region: us-east-1,
  kinesis: {endpoint: %q, streams: ["*"]}}`, key, source.endpoint)
	}
	writeFile(t, roles, "roles: ["+role("SITE")+", "+role("READER")+"]")
	n := startNode(t, append(withKeys(t, settingsKeys), "--queues-on-provisioned", "--delivery-roles", roles)...)
	here := n.at(t)
	n.expect("READER", "POST streams/orders/mirror/settings", `{"role":"SITE"}`, "403")
	for _, result := range []string{"created", "exists"} {
		here("mirror create other --role READER --with-settings", exitFailure, "cannot determine all tags", "mapping, queue",
			"other +"+result+"; it withholds its records .*kinesis:GetResourcePolicy")
	}

	// This site has neither the function nor the encryption key.
	const copyOrders = "mirror create orders --role SITE --with-settings"
	here(copyOrders, exitFailure, "cannot copy mapping charge: .*Function does not exist", "orders +queue jobs", "orders +lease table billing",
		"orders +fan-out consumer reader")
	there("mapping delete charge --yes", exitOK)
	there("queue delete jobs --yes", exitOK)
	here(copyOrders, exitOK, "keeps queue jobs, which the source does not have")
	here("mirror create trial --source orders --role SITE --with-settings --dry-run", exitOK, "would be created")
	grant := strings.Replace(policy, "Deny", "Allow", 1)
	source.expect("ADMIN", "POST kinesis/PutResourcePolicy", fmt.Sprintf(`{"ResourceARN":%q,"Policy":%q}`, ordersARN, grant), "200")
	here("mirror create trial --source orders --role SITE --with-settings", exitFailure, "cannot copy the Allow statements .* another name")
	here("mirror create cards --role SITE --with-settings", exitFailure, "alias/cards")
	here("mirror create cards --role SITE", exitFailure, "alias/cards", "--accept-loss plaintext")
	here("mirror create cards --role SITE --with-settings --kms-key alias/aws/kinesis", exitOK, "cards +created")
}
