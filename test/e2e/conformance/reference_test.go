package conformance

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// withoutRow maps each API behaviour without a row to its test, or to the reason why it has no test.
var withoutRow = map[string]string{
	"1.1 request/HTTP/1.1 and HTTP/2":                                                  "every row: JSON travels over HTTP/1.1, CBOR over HTTP/2",
	"1.4 CBOR/SubscribeToShard has events in JSON":                                     "2.3 frames/data, which runs in CBOR too",
	"1.5 malformed/unknown service or operation as application/json, older recordings": "waived: the newer recordings contradict them, and application/json, good body is theirs",
	"1.6 types/Long":                                           "waived: no input has one",
	"1.8 status/503 ServiceUnavailable":                        "gateway: TestPutFailures, TestReadFailures",
	"1.8 status/InternalFailureException":                      "gateway: TestCorruptBatchIsNotDelivered_I14, TestSubscriptionToAnOfflineShard: it is known in streams only",
	"1.9 resource policies/all elements":                       "gateway: authorize_test.go; gateway/access/policy",
	"1.10 endpoints/host names of AWS":                         "waived: SDKs make them, and none with a custom endpoint",
	"2.1 transport/many streams on one connection":             "shardstream bench subscribe holds 1,000",
	"2.4 event/at most 10,000 records and 10 MiB":              "gateway: TestLargeBatchIsSplitIntoEvents",
	"2.5 life/ends without an error after five minutes":        "gateway: TestSubscriptionEndsCleanly, with a clock",
	"2.5 one subscription/exact times":                         "broker: TestRulesOfSubscriptions, with a clock; 2.5 one subscription/the rules has the texts",
	"3.2 DELETING/reads and writes":                            "waived: the service may let them work or not",
	"3.3 ON_DEMAND/limit of the account":                       "gateway: TestCreateStreamModes; a real node has room for 1,000",
	"3.3 retention/an increase restores no expired records":    "metadata: TestExpireShards; of records: recordlog, whose starts only rise (model_test.go)",
	"3.6 KMS errors/access denied, opt-in, throttled":          "gateway/access/kms: TestAWSRefusals; a keyring has no such errors",
	"3.6 monitoring/metrics of shards":                         "gateway: monitoring_metrics_test.go; test/e2e: monitoring_test.go",
	"4.5 results/InternalFailure of a record":                  "gateway: TestPutFailures",
	"5.1 GetShardIterator/number of a trimmed record":          "gateway: TestTrimmedPosition",
	"6.2 SplitShard/shard quota":                               "gateway: TestReshardRefusals; metadata: TestReshardQuota, a real node has room for 100,000",
	"6.3 UpdateShardCount/temporary shards count":              "metadata: TestReshardQuota",
	"6.4 filters/of a stream that is older than its retention": "gateway: TestListShardsFilters",
	"6.5 lifecycle/expired shards disappear":                   "gateway: TestEndOfShard",
	"7.1 ON_DEMAND/grows and shrinks":                          "ondemand, and test/e2e: ondemand_test.go",
}

// traps maps mistakes of other implementations, which made real clients stall or lose records, to
// the rows that guard against them.
var traps = map[string]string{
	"ListShards ignores its filter":                           "6.4 filters/of a stream that was resharded",
	"NextToken is never returned":                             "3.4 ListShards/at most 1000",
	"NextToken is accepted together with other members":       "3.4 ListShards/token together with other members",
	"SubscribeToShard answers with plain JSON":                "2.3 frames/data",
	"SubscribeToShard has no initial response":                "2.2 initial response/headers and first frame",
	"SubscribeToShard ignores its position":                   "2.6 position/all types",
	"SubscribeToShard is silent for more than 10 s":           "2.4 event/heartbeats without new records",
	"SubscribeToShard continues without a continuation":       "2.4 event/continuation advances without records",
	"a subscription ends without ChildShards":                 "2.4 event/the last of a shard that was split",
	"a second subscription is refused for ever":               "2.5 one subscription/the rules",
	"a consumer subscribes before it is ACTIVE":               "2.5 consumer/not ACTIVE",
	"HTTP/2 needs ALPN":                                       "2.1 transport/HTTP/2 over TLS without ALPN",
	"HTTP/2 has no ALPN":                                      "2.1 transport/HTTP/2 over TLS by ALPN",
	"CBOR has times as seconds or floats":                     "1.4 CBOR/timestamp",
	"CBOR with indefinite lengths is refused":                 "1.4 CBOR/accepted forms",
	"a StreamId makes SDKs call AWS":                          "1.10 StreamId/accepted, ignored and never returned",
	"answers have no Date, so that clocks can't be corrected": "3.1 throttled/Date is always sent",
	"consumers are not found by an ARN of another region":     "3.7 consumer address/regions are not compared",
	"EnforceConsumerDeletion is inverted":                     "3.3 DeleteStream/consumers",
	"only ACTIVE streams can be deleted":                      "3.2 UPDATING/DeleteStream",
	"ON_DEMAND with a ShardCount is accepted":                 "3.3 CreateStream/ON_DEMAND and a count",
	"a retention of 24 hours is an error":                     "3.3 retention/equal to current",
	"UpdateShardCount counts closed shards":                   "6.3 UpdateShardCount/counts open shards only",
	"the quota counts closed shards":                          "3.3 DescribeLimits/counts open shards",
	"ListStreams has more streams but returns no token":       "3.3 ListStreams/pages",
	"ListShards of a stream in CREATING succeeds":             "3.2 CREATING/ListShards",
	"sequence numbers without a record are refused":           "5.1 GetShardIterator/numbers without a record",
	"AT_TIMESTAMP after the last record never answers":        "5.1 GetShardIterator/AT_TIMESTAMP",
	"a sequence number of another shard is accepted":          "5.1 sequence checks/another shard",
	"sequence numbers are small":                              "4.3 numbers/of a shard and its records",
	"the end of a hash range is outside of it":                "4.1 routing/ExplicitHashKey",
	"records move into the child shards":                      "6.5 lifecycle/closed shards stay readable",
	"a closed shard is read for ever":                         "5.3 GetRecords/end of a shard that was split",
	"the child of a merge has one parent":                     "5.3 GetRecords/end of shards that were merged",
	"open shards leave a gap":                                 "6.1 ranges/cover the space",
	"failed records have sequence numbers":                    "4.5 results/all failed is 200",
}

// TestReferences checks that the tests and rows that withoutRow and traps name exist.
func TestReferences(t *testing.T) {
	number := regexp.MustCompile(`: \d+$`)
	rows := map[string]bool{}
	for _, table := range tables() {
		for _, row := range table.rows {
			rows[number.ReplaceAllString(row.name, "")] = true
		}
	}
	tests := goTests(t)
	for name, where := range withoutRow {
		for _, test := range regexp.MustCompile(`Test\w+`).FindAllString(where, -1) {
			if !tests[test] {
				t.Errorf("%s: there is no test %s", name, test)
			}
		}
		if rows[name] {
			t.Errorf("%s has a row: remove it from withoutRow", name)
		}
	}
	for trap, row := range traps {
		if !rows[row] {
			t.Errorf("%s: there is no row %s", trap, row)
		}
	}
}

// goTests returns the names of all tests in the repository.
func goTests(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	function := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	err := filepath.WalkDir(filepath.Join("..", "..", ".."), func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "node_modules" || len(d.Name()) > 2 && d.Name()[0] == '.'):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		for _, found := range function.FindAllSubmatch(text, -1) {
			names[string(found[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
