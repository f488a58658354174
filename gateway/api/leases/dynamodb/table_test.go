package dynamodb

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// step is a request, and a text that its answer must contain, or must lack if want starts with "!".
type step struct{ op, body, want string }

// run sends the steps to one store, and returns it. Before each step, a new store replaces it from a dump.
func run(t *testing.T, steps ...step) *leasestore.Store {
	t.Helper()
	store := leasestore.NewStore(leasestore.DefaultLimits)
	for _, s := range steps {
		dump, _ := store.Dump(new(leasestore.Cursor), math.MaxInt)
		store = leasestore.NewStore(leasestore.DefaultLimits)
		for _, change := range dump {
			if err := store.Apply(change); err != nil {
				t.Fatal(err)
			}
		}
		got := call(t, store, s.op, s.body)
		want, lacks := strings.CutPrefix(s.want, "!")
		if strings.Contains(got, want) == lacks || lacks && strings.Contains(got, "__type") {
			t.Errorf("%s %.300s:\n got %s\nwant %s", s.op, s.body, got, s.want)
		}
	}
	return store
}

var created = step{"CreateTable", creation + "}", "ACTIVE"}

func described(want string) step { return step{"DescribeTable", table + "}", want} }

func updated(members, want string) step {
	return step{"UpdateTable", table + "," + members + "}", want}
}

func TestTableOfLifionKinesisIsCreatedAndNotCalledEncrypted(t *testing.T) {
	run(t,
		step{"CreateTable", creation + `,"SSESpecification":{"Enabled":true}}`, "!SSEDescription"},
		described("ACTIVE"),
		described("!SSEDescription"),
	)
}

func TestTableSettingsReadBack(t *testing.T) {
	run(t,
		step{"CreateTable", creation + `,"SSESpecification":{"Enabled":true,"KMSMasterKeyId":"alias/own"}}`, "encrypt the brokers' disks"},
		step{"CreateTable", creation + `,"SSESpecification":{"Enabled":false},"OnDemandThroughput":{"MaxReadRequestUnits":5,"MaxWriteRequestUnits":6}}`, `"TableId":"`},
		updated(`"SSESpecification":{"Enabled":true}`, "Remove SSESpecification"),
		described(`"WarmThroughput":{"ReadUnitsPerSecond":12000,"Status":"ACTIVE","WriteUnitsPerSecond":4000}`),
		updated(`"SSESpecification":{"Enabled":true,"SSEType":"KMS","KMSMasterKeyId":"alias/own"}`, "Remove SSESpecification"),
		updated(`"SSESpecification":{"Enabled":false}`, "!SSEDescription"),
		updated(`"ReplicaUpdates":[]`, "lease store"),
		updated(`"OnDemandThroughput":{"MaxReadRequestUnits":-1}`, `"OnDemandThroughput":{"MaxWriteRequestUnits":6}`),
		updated(`"OnDemandThroughput":{"MaxReadRequestUnits":0}`, "greater than or equal to 1"),
		updated(`"WarmThroughput":{"WriteUnitsPerSecond":5000}`, `{"ReadUnitsPerSecond":12000,"Status":"ACTIVE","WriteUnitsPerSecond":5000}`),
		updated(`"BillingMode":"PROVISIONED","ProvisionedThroughput":{"ReadCapacityUnits":3,"WriteCapacityUnits":4}`, "!OnDemandThroughput"),
		described(`"ReadCapacityUnits":3,"WriteCapacityUnits":4`),
		step{"TagResource", arn + `,"Tags":[{"Key":"aws:a","Value":"b"}]}`, "reserved"},
		step{"UntagResource", arn + `,"TagKeys":["aws:a"]}`, "{}"},
	)
}

func TestPointInTimeRecoveryIsRefused(t *testing.T) {
	const change = table + `,"PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":%t,"RecoveryPeriodInDays":7}}`
	run(t,
		step{"UpdateContinuousBackups", fmt.Sprintf(change, false), "Table not found: app"},
		created,
		step{"UpdateContinuousBackups", fmt.Sprintf(change, true), "shardstream backup"},
		step{"DescribeContinuousBackups", table + "}", "!ENABLED"},
		step{"UpdateContinuousBackups", fmt.Sprintf(change, false), `{"PointInTimeRecoveryStatus":"DISABLED"}`},
	)
}

func TestStoredTableReportsNoEncryptionOrRecovery(t *testing.T) {
	stored := []*pb.Table{{Name: "app", Settings: settings{encryptionSetting: "KMS", recoverySetting: "35"}}}
	for _, op := range []string{"DescribeTable", "DescribeContinuousBackups"} {
		if got := fmt.Sprint((&Request{op: op}).tableAnswer(stored, "")); strings.Contains(got, "ENABLED") {
			t.Errorf("%s returns %s", op, got)
		}
	}
}

func TestIndexSettingsReadBackAndEndWithTheIndex(t *testing.T) {
	index := func(action, members, want string) step {
		return updated(`"AttributeDefinitions":[{"AttributeName":"s","AttributeType":"S"}],"GlobalSecondaryIndexUpdates":[{"`+action+`":{"IndexName":"byS"`+members+`}}]`, want)
	}
	const (
		definition = `,"Projection":{"ProjectionType":"KEYS_ONLY"},"KeySchema":[{"AttributeName":"s","KeyType":"HASH"}]`
		limit      = `,"OnDemandThroughput":{"MaxReadRequestUnits":9}`
	)
	run(t, created,
		step{"PutItem", table + `,"Item":{"k":{"S":"a"},"s":{"S":"bc"},"x":{"S":"hidden"}}}`, "{}"},
		step{"PutItem", table + `,"Item":{"k":{"S":"b"}}}`, "{}"},
		index("Update", limit, "Index byS for table app"),
		index("Create", definition, `"IndexSizeBytes":5,"IndexStatus":"ACTIVE","ItemCount":1,`),
		index("Update", "", "must be specified"),
		index("Update", limit, limit),
		index("Update", `,"WarmThroughput":{"ReadUnitsPerSecond":13000}`, `{"ReadUnitsPerSecond":13000,"Status":"ACTIVE"`),
		index("Delete", "", "!byS"),
		index("Create", definition, "!OnDemandThroughput"),
		updated(`"BillingMode":"PROVISIONED","ProvisionedThroughput":{"ReadCapacityUnits":1,"WriteCapacityUnits":1}`, "PROVISIONED"),
		index("Update", `,"ProvisionedThroughput":{"ReadCapacityUnits":7,"WriteCapacityUnits":8}`, `"ReadCapacityUnits":7,"WriteCapacityUnits":8`),
	)
}

func TestTimeToLiveReadsBack(t *testing.T) {
	change := func(name string, enabled bool, want string) step {
		return step{"UpdateTimeToLive", fmt.Sprintf(`%s,"TimeToLiveSpecification":{"AttributeName":%q,"Enabled":%t}}`, table, name, enabled), want}
	}
	run(t, created,
		change("at", false, "already disabled"),
		change("", true, "length greater than or equal to 1"),
		change("at", true, `{"TimeToLiveSpecification":{"AttributeName":"at","Enabled":true}}`),
		change("at", true, "already enabled"),
		change("other", false, "different AttributeName"),
		updated(`"DeletionProtectionEnabled":true`, "ACTIVE"),
		step{"DescribeTimeToLive", table + "}", `{"AttributeName":"at","TimeToLiveStatus":"ENABLED"}`},
		change("at", false, `"Enabled":false`),
		step{"DescribeTimeToLive", table + "}", `{"TimeToLiveStatus":"DISABLED"}`},
	)
}

const appARN = "arn:aws-cn:dynamodb:elsewhere:1:table/app"

func TestARNNamesATable(t *testing.T) {
	scan := func(name, want string) step { return step{"Scan", `{"TableName":"` + name + `"}`, want} }
	run(t,
		step{"CreateTable", strings.Replace(creation, "app", appARN, 1) + "}", `"TableName":"app"`},
		scan(appARN, `"Count":0`),
		scan("arn:aws:dynamodb:r:2:table/app", "#AccessDeniedException"),
		scan(appARN+"/index/keys", "Invalid TableArn"),
		scan("arn:aws:kinesis:r:1:table/app", "Invalid TableArn"),
		scan(appARN+"*", "regular expression"),
		step{"ListTagsOfResource", `{"ResourceArn":"arn:aws:dynamodb:r:2:table/app"}`, `"Tags"`},
	)
}

func TestBatchWritesAllOrNothing(t *testing.T) {
	batch := func(tables, want string) step {
		return step{"BatchWriteItem", `{"RequestItems":{` + tables + `}}`, want}
	}
	const putA, putB, deleteA = `{"PutRequest":{"Item":{"k":{"S":"a"}}}}`, `{"PutRequest":{"Item":{"k":{"S":"b"}}}}`, `{"DeleteRequest":{"Key":{"k":{"S":"a"}}}}`
	run(t, created,
		batch(`"app":[`+putA+`]`, `{"UnprocessedItems":{}}`),
		batch(`"app":[`+deleteA+`],"zzz":[`+putB+`]`, "#ResourceNotFoundException"),
		batch(`"app":[`+deleteA+`],"`+appARN+`":[`+putA+`]`, "contains duplicates"),
		batch(`"app":[`+deleteA+`,{}]`, "exactly one of"),
		batch(`"app":[`+deleteA+`,{"PutRequest":{}}]`, "Value null at 'item'"),
		batch(`"app":[`+deleteA+strings.Repeat(","+putB, 24)+`],"zzz":[`+putB+`]`, "Too many items"),
		batch(`"app":[]`, "length greater than or equal to 1"),
		batch(``, "length greater than or equal to 1"),
		step{"Scan", table + "}", `"Items":[{"k":{"S":"a"}}]`},
		batch(`"app":[`+deleteA+`,`+putB+`]`, `{"UnprocessedItems":{}}`),
		step{"Scan", table + "}", `"Items":[{"k":{"S":"b"}}]`},
	)
}
