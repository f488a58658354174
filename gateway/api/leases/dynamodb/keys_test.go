package dynamodb

import (
	"fmt"
	"strings"
	"testing"
)

// keyedTable has the key (h, r), and the index "idx" with the key (g, s).
var keyedTable = step{"CreateTable", table + `,"BillingMode":"PAY_PER_REQUEST",
	"AttributeDefinitions":[{"AttributeName":"h","AttributeType":"S"},{"AttributeName":"r","AttributeType":"S"},{"AttributeName":"g","AttributeType":"S"},{"AttributeName":"s","AttributeType":"S"}],
	"KeySchema":[{"AttributeName":"h","KeyType":"HASH"},{"AttributeName":"r","KeyType":"RANGE"}],
	"GlobalSecondaryIndexes":[{"IndexName":"idx","Projection":{"ProjectionType":"ALL"},"KeySchema":[{"AttributeName":"g","KeyType":"HASH"},{"AttributeName":"s","KeyType":"RANGE"}]}]}`, "ACTIVE"}

func TestKeysAreValidatedWhereverTheyOccur(t *testing.T) {
	const (
		good     = `{"S":"a"}`
		goodKey  = `{"h":` + good + `,"r":` + good + `}`
		invalid  = `#ValidationException","message":"`
		canceled = `[{"Code":"None"},{"Code":"ValidationError","Message":"`
		mismatch = "The provided key element does not match the schema"
		noEmpty  = "The AttributeValue for a key attribute cannot contain an empty string value."
		notValid = invalid + "One or more parameter values are not valid. "
	)
	// A key's fault precedes a failed condition, also that of another write.
	const never = `,"ConditionExpression":"attribute_exists(h)"`
	second := func(action, members string) string {
		return `{"TransactItems":[{"Delete":` + table + `,"Key":{"h":{"S":"other"},"r":` + good + `}` + never + `}},{"` + action + `":` + table + members + `}}]}`
	}
	batch := func(request string) string { return `{"RequestItems":{"app":[` + request + `]}}` }

	for _, c := range []struct {
		name  string
		limit int
		large string
	}{
		{"h", 2048, "Size of hashkey has exceeded"},
		{"r", 1024, "Aggregated size of all range keys has exceeded"},
		{"g", 2048, "Size limit exceeded for Index Key g"},
		{"s", 1024, "Size limit exceeded for Index Key s"},
	} {
		// In all texts, $ stands for the value under test.
		attributes := func(names ...string) string {
			var list []string
			for _, name := range names {
				list = append(list, fmt.Sprintf("%q:%s", name, map[bool]string{false: good, true: "$"}[name == c.name]))
			}
			return "{" + strings.Join(list, ",") + "}"
		}
		key, item := attributes("h", "r"), attributes("h", "r", "g", "s")
		ownEmpty := notValid + noEmpty + " Key: " + c.name
		index, condition, empty, itemType := "", "h = :h AND r >= :r", ownEmpty, badParameter+"Type mismatch for key "+c.name
		batchType := mismatch
		type place struct{ op, body, wrongType, empty, large string }
		var places []place
		if c.name == "h" || c.name == "r" {
			places = []place{
				{"GetItem", table + `,"Key":` + key + "}", invalid + mismatch, empty, c.large},
				{"DeleteItem", table + `,"Key":` + key + never + "}", invalid + mismatch, empty, c.large},
				{"UpdateItem", table + `,"Key":` + key + never + "}", invalid + mismatch, empty, c.large},
				{"BatchWriteItem", batch(`{"DeleteRequest":{"Key":` + key + `}}`), invalid + mismatch, empty, c.large},
				{"TransactWriteItems", second("ConditionCheck", `,"Key":`+key+never), canceled + mismatch, empty, c.large},
				{"Scan", table + `,"ExclusiveStartKey":` + key + "}", "starting key is invalid", empty, c.large},
			}
		} else {
			index, condition, itemType = `,"IndexName":"idx"`, "g = :h AND s >= :r", badParameter+"Type mismatch for Index Key "+c.name
			empty, batchType = notValid+"A value specified for a secondary index key is not supported. "+noEmpty+" IndexName: idx, IndexKey: "+c.name, itemType
			update := `,"Key":` + goodKey + never + `,"UpdateExpression":"SET ` + c.name + ` = :v","ExpressionAttributeValues":{":v":$}`
			updateEmpty := notValid + "The update expression attempted to update a secondary index key"
			places = []place{
				{"UpdateItem", table + update + "}", invalid + itemType, updateEmpty, c.large},
				{"TransactWriteItems", second("Update", update), canceled + itemType, updateEmpty, c.large},
			}
		}
		values := `{":h":$,":r":` + good + `}`
		if c.limit == 1024 {
			values = `{":h":` + good + `,":r":$}`
		}
		places = append(places,
			place{"PutItem", table + `,"Item":` + item + never + "}", invalid + itemType, empty, c.large},
			place{"BatchWriteItem", batch(`{"PutRequest":{"Item":` + item + `}}`), invalid + batchType, empty, c.large},
			place{"TransactWriteItems", second("Put", `,"Item":`+item), canceled + itemType, empty, c.large},
			place{"Query", table + index + `,"KeyConditionExpression":"` + condition + `","ExpressionAttributeValues":` + values + "}", "does not match schema type", empty, c.large},
			place{"Scan", table + `,"IndexName":"idx","ExclusiveStartKey":` + item + "}", "starting key is invalid", ownEmpty, "has exceeded the"},
		)
		for _, p := range places {
			with := func(value, want string) step { return step{p.op, strings.Replace(p.body, "$", value, 1), want} }
			longest := strings.Repeat("é", c.limit/2)
			store := run(t, keyedTable, with(`{"N":"1"}`, p.wrongType), with(`{"S":""}`, p.empty), with(`{"S":"x`+longest+`"}`, p.large))
			if got := call(t, store, p.op, with(`{"S":"`+longest+`"}`, "").body); strings.Contains(got, "Validation") {
				t.Errorf("%s %s with the longest value: %s", p.op, p.body, got)
			}
		}
	}
}
