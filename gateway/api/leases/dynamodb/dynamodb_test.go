package dynamodb

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
)

const (
	table    = `{"TableName":"app"`
	keyed    = table + `,"Key":{"k":{"S":"a"}}`
	arn      = `{"ResourceArn":"arn:aws:dynamodb:r:1:table/app"`
	creation = table + `,"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"}],"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}]`
	stored   = `{"b":{"B":""},"bs":{"BS":["AA=="]},"k":{"S":"a"},"l":{"L":[{"NULL":true},{"BOOL":false}]},"m":{"M":{}},"n":{"N":"1"},"s":{"S":"é\"\n"},"ss":{"SS":["a","b"]}}`
	failed   = "#ConditionalCheckFailedException"
)

// expression returns the body of an UpdateItem, in which :v is the number 1.
func expression(kind, text string) string {
	body := fmt.Sprintf(`%s,"ReturnValues":"UPDATED_NEW","%sExpression":%s`, keyed, kind, appendJSON(nil, text))
	if strings.Contains(text, ":v") {
		body += `,"ExpressionAttributeValues":{":v":{"N":"1.0"}}`
	}
	return body + "}"
}

var expressions = []struct{ kind, text, want string }{
	{"Condition", "attribute_not_exists(x)and n=:v", "{}"},
	{"Condition", "n = :v OR n < :v AND n > :v", "{}"},
	{"Condition", "(n = :v OR n < :v) AND n > :v", failed},
	{"Condition", "NOT n = :v AND n <> :v", failed},
	{"Condition", "(n) BETWEEN :v AND size(l) AND n IN (s, :v)", "{}"},
	{"Condition", "n = = :v", `Syntax error; token: \"=\", near: \"= = :v\"`},
	{"Condition", "((n = :v))", "redundant parentheses"},
	{"Condition", "size(l)", "not allowed to be used this way"},
	{"Condition", "Owner = :v", "reserved keyword: Owner"},
	{"Condition", "#n = :v", "not defined; attribute name: #n"},
	{"Condition", "begins_with(s, :v)", "operand type: N"},
	{"Condition", strings.Repeat("(", 4097), "expression size: 4097"},
	{"Condition", strings.Repeat("NOT ", 300) + "n = :v", "operator count: 301"},
	{"Condition", "n IN (:v" + strings.Repeat(",:v", 100) + ")", "number of operands: 101"},
	{"Update", "set n=if_not_exists(x,n)+:v remove s ADD x :v", `{"Attributes":{"n":{"N":"2"},"x":{"N":"1"}}}`},
	{"Update", "SET l = list_append(l, l)", `{"BOOL":false},{"NULL":true}`},
	{"Update", "REMOVE m, m.a", "paths overlap"},
	{"Update", "REMOVE m[0], m.a", "paths conflict"},
	{"Update", "REMOVE a REMOVE b", "only be used once"},
	{"Update", "DELETE ss :v", "operand type: NUMBER"},
	{"Update", "REMOVE m" + strings.Repeat(".m", 32), "nesting levels: 33"},
}

var requests = []struct{ op, body, want string }{
	{"GetItem", keyed + `}`, `{"Item":` + stored + `}`},
	{"GetItem", keyed + `,"AttributesToGet":["x"]}`, `{"Item":{}}`},
	{"GetItem", keyed + `,"ProjectionExpression":"n","ExpressionAttributeNames":{"#a":"a"}}`, "unused in expressions: keys: {#a}"},
	{"GetItem", keyed + `,"ProjectionExpression":"n","AttributesToGet":["x"]}`, "Can not use both"},
	{"UpdateItem", keyed + `,"Expected":{"n":{"Value":{"N":"1"}},"x":{"Exists":false}},"AttributeUpdates":{"n":{"Action":"ADD","Value":{"N":"2"}}},"ReturnValues":"ALL_NEW"}`, `"n":{"N":"3"}`},
	{"DeleteItem", keyed + `,"Expected":{"n":{"Value":{"N":"1"},"ComparisonOperator":"NE"}},"ReturnValuesOnConditionCheckFailure":"ALL_OLD"}`, `failed","Item":` + stored},
	{"PutItem", table + `,"Item":{"k":{"NS":["1","1.0"]}}}`, "contains duplicates"},
	{"PutItem", table + `,"Item":{"k":` + strings.Repeat(`{"L":[`, 33) + strings.Repeat(`]}`, 33) + `}}`, "Nesting Levels"},
	{"Scan", table + `,"Select":"COUNT","Limit":1}`, `{"Count":1,"ScannedCount":1,"LastEvaluatedKey":{"k":{"S":"a"}}}`},
	{"Scan", table + `,"FilterExpression":"n IN (:v` + strings.Repeat(",:v", 99) + `)","ExpressionAttributeValues":{":v":{"S":"` + strings.Repeat("x", 21000) + `"}}}`, "exceed 2 MiB"},
	{"Query", table + `,"KeyConditionExpression":":v = k","ExpressionAttributeValues":{":v":{"S":"a"}}}`, `"Items":[` + stored},
	{"TransactWriteItems", `{"TransactItems":[{"Put":` + table + `,"Item":{"k":{"S":"b"}}}},{"ConditionCheck":` + keyed + `,"ConditionExpression":"n = s"}}]}`, `[{"Code":"None"},{"Code":"ConditionalCheckFailed",`},
	{"BatchWriteItem", `{"RequestItems":{"arn:aws:dynamodb:r:1:table/app":[{"DeleteRequest":{"Key":{"k":{"S":"a"}}}}]}}`, "UnprocessedItems"},
	{"UpdateTimeToLive", table + `,"TimeToLiveSpecification":{"AttributeName":"n","Enabled":true}}`, `"Enabled":true`},
	{"TransactWriteItems", `{"TransactItems":[{}]}`, "can only contain one of"},
	{"UpdateTable", table + `,"AttributeDefinitions":[{"AttributeName":"s","AttributeType":"S"}],"GlobalSecondaryIndexUpdates":[{"Create":{"IndexName":"byS","Projection":{"ProjectionType":"ALL"},"KeySchema":[{"AttributeName":"s","KeyType":"HASH"}]}}]}`, `"IndexName":"byS","IndexSizeBytes":30,"IndexStatus":"ACTIVE"`},
	{"DescribeTable", table + `}`, `"TableArn":"arn:aws:dynamodb:r:1:table/app"`},
	{"DeleteTable", table + `}`, "DELETING"},
	{"ListTables", `{"Limit":1}`, `{"TableNames":["app"]}`},
	{"UpdateContinuousBackups", table + `,"PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":false}}`, `{"PointInTimeRecoveryStatus":"DISABLED"}`},
	{"DescribeContinuousBackups", `{"TableName":"absent"}`, "#TableNotFoundException"},
	{"Scan", table + `,"IndexName":"keys","Select":"ALL_ATTRIBUTES"}`, "projection type is not ALL"},
	{"Query", table + `,"KeyConditionExpression":"k = :v","ExpressionAttributeValues":{":v":{"S":""}}}`, "cannot contain an empty string"},
	{"TagResource", arn + `,"Tags":[{"Key":"a","Value":"b"}]}`, "{}"},
	{"ListTagsOfResource", arn + `}`, `{"Tags":[]}`},
	{"Scan", `{"TableName":1}`, "#SerializationException"},
	{"Scan", table + `}}`, "#SerializationException"},
	{"RestoreTableToPointInTime", `{}`, "lease store"},
	{"Scan", table + `,"ReturnConsumedCapacity":"ALL"}`, "enum value set"},
	{"CreateTable", creation + `,"LocalSecondaryIndexes":[]}`, `not support the field \"LocalSecondaryIndexes\"`},
	{"CreateTable", creation + `,"StreamSpecification":{"StreamEnabled":true}}`, "lease store"},
}

// call runs a request, and checks what holds for every request.
func call(t *testing.T, store *leasestore.Store, op, body string) string {
	r, f := Parse(op, []byte(body), "1")
	var got []byte
	if f == nil {
		if _, err := proto.Marshal(r.Lease); err != nil {
			t.Fatal(err)
		}
		resp, changes := store.Execute(r.Lease, 1)
		if len(changes) > 0 && !r.Changes() || len(r.Tables()) == 0 && op != "ListTables" {
			t.Errorf("%s makes %d changes, but reports changes %t and tables %q", op, len(changes), r.Changes(), r.Tables())
		}
		if f = r.Failure(resp); f == nil {
			got = r.AppendResponse(nil, resp, "arn:aws:dynamodb:r:1:table/")
		}
	}
	if f != nil {
		got = AppendFailure(nil, f)
	}
	if !json.Valid(got) {
		t.Errorf("the answer is not JSON: %s", got)
	}
	return string(got)
}

// answer runs a request on a new store with one item.
func answer(t *testing.T, op, body string) string {
	store := leasestore.NewStore(leasestore.DefaultLimits)
	call(t, store, "CreateTable", creation+`,"GlobalSecondaryIndexes":[{"IndexName":"keys","Projection":{"ProjectionType":"KEYS_ONLY"},"KeySchema":[{"AttributeName":"k","KeyType":"HASH"}]}]}`)
	call(t, store, "PutItem", table+`,"Item":`+stored+"}")
	return call(t, store, op, body)
}

func TestRequests(t *testing.T) {
	for _, c := range requests {
		if got := answer(t, c.op, c.body); !strings.Contains(got, c.want) {
			t.Errorf("%s %.300s:\n got %s\nwant %s", c.op, c.body, got, c.want)
		}
	}
}

func TestExpressions(t *testing.T) {
	for _, c := range expressions {
		if got := answer(t, "UpdateItem", expression(c.kind, c.text)); !strings.Contains(got, c.want) {
			t.Errorf("%.100s:\n got %s\nwant %s", c.text, got, c.want)
		}
	}
}

func FuzzRequest(f *testing.F) {
	for _, c := range requests {
		f.Add(uint8(slices.Index(Operations, c.op)), c.body)
	}
	f.Fuzz(func(t *testing.T, op uint8, body string) { answer(t, Operations[int(op)%len(Operations)], body) })
}

func FuzzExpression(f *testing.F) {
	for _, c := range expressions {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		answer(t, "UpdateItem", expression("Condition", text))
		answer(t, "UpdateItem", expression("Update", text))
		answer(t, "Query", fmt.Sprintf(`%s,"KeyConditionExpression":%s,"ExpressionAttributeValues":{":v":{"S":"a"}}}`, table, appendJSON(nil, text)))
	})
}
