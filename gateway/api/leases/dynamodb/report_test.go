package dynamodb

import (
	"strings"
	"testing"
)

func TestConsumedCapacity(t *testing.T) {
	const units = `{"TableName":"app","CapacityUnits":`
	large := `"Item":{"k":{"S":"b"},"v":{"S":"` + strings.Repeat("x", 2100) + `"}}`
	for _, c := range []struct{ op, body, level, want string }{
		{"GetItem", keyed, "TOTAL", units + "1}"},
		{"GetItem", table + `,"Key":{"k":{"S":"absent"}}`, "INDEXES", units + `1,"Table":{"CapacityUnits":1}}`},
		{"PutItem", table + "," + large, "TOTAL", units + "3}"},
		{"UpdateItem", keyed + `,"ReturnValues":"ALL_NEW"`, "TOTAL", units + "1}"},
		{"DeleteItem", keyed + `,"ReturnItemCollectionMetrics":"SIZE"`, "TOTAL", units + "1}"},
		{"Query", table + `,"KeyConditionExpression":"k = :v","ExpressionAttributeValues":{":v":{"S":"a"}}`, "TOTAL", units + "1}"},
		{
			"Scan", table + `,"IndexName":"keys"`, "INDEXES",
			units + `1,"Table":{"CapacityUnits":0},"GlobalSecondaryIndexes":{"keys":{"CapacityUnits":1}}}`,
		},
		{"BatchWriteItem", `{"RequestItems":{"app":[{"PutRequest":{` + large + `}}]}`, "TOTAL", "[" + units + "3}]"},
		{"TransactWriteItems", `{"TransactItems":[{"Put":` + table + "," + large + `}},{"Delete":` + keyed + `}}]`, "TOTAL", "[" + units + "8}]"},
	} {
		ask := func(level string) string { return answer(t, c.op, c.body+`,"ReturnConsumedCapacity":"`+level+`"}`) }
		if got := ask(c.level); !strings.HasSuffix(got, `"ConsumedCapacity":`+c.want+"}") {
			t.Errorf("%s with %s:\n got %s\nwant %s", c.op, c.level, got, c.want)
		}
		if got := ask("NONE"); strings.Contains(got, "Capacity") {
			t.Errorf("%s with NONE: %s", c.op, got)
		}
	}
}
