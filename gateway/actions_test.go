package gateway

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/kinesis"
)

// leaseBodies has a valid body for each operation of DynamoDB that needs more than a TableName.
var leaseBodies = map[string]string{
	"CreateTable": newTable("app"), "ListTables": `{}`,
	"UpdateTable":             `{"TableName":"app","BillingMode":"PAY_PER_REQUEST"}`,
	"GetItem":                 `{"TableName":"app","Key":{"k":{"S":"a"}}}`,
	"UpdateItem":              `{"TableName":"app","Key":{"k":{"S":"a"}}}`,
	"DeleteItem":              `{"TableName":"app","Key":{"k":{"S":"a"}}}`,
	"PutItem":                 `{"TableName":"app","Item":{"k":{"S":"a"}}}`,
	"Query":                   `{"TableName":"app","KeyConditionExpression":"k = :k","ExpressionAttributeValues":{":k":{"S":"a"}}}`,
	"BatchWriteItem":          `{"RequestItems":{"app":[{"PutRequest":{"Item":{"k":{"S":"a"}}}}]}}`,
	"TransactWriteItems":      `{"TransactItems":[{"Put":{"TableName":"app","Item":{"k":{"S":"a"}}}}]}`,
	"UpdateTimeToLive":        `{"TableName":"app","TimeToLiveSpecification":{"AttributeName":"t","Enabled":true}}`,
	"UpdateContinuousBackups": `{"TableName":"app","PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":false}}`,
	"ListTagsOfResource":      `{` + ofAppTable + `}`,
	"TagResource":             `{` + ofAppTable + `,"Tags":[{"Key":"a","Value":"b"}]}`,
	"UntagResource":           `{` + ofAppTable + `,"TagKeys":["a"]}`,
}

const ofAppTable = `"ResourceArn":"arn:aws:dynamodb:eu-west-1:123456789012:table/app"`

// TestEveryOperationNamesItsActionAndResource also calls each operation without rights, to see that it asks for its action.
func TestEveryOperationNamesItsActionAndResource(t *testing.T) {
	r := newRoleEnv(t)
	key := signing{access: "FLINK", secret: "s"}
	for _, op := range r.g.service.Served() {
		if permission.ScopeOf(op) == 0 {
			t.Errorf("%s names no resource: add it to scopes in access/permission/actions.go", op)
		}
		var got string
		want := "uthorized to perform: " + string(op) + " "
		switch service, name, _ := strings.Cut(string(op), ":"); {
		case op == permission.Identify:
			got, want = r.sts(key, name).raw, "user/FLINK"
		case name == "AssumeRoleWithWebIdentity":
			got, want = r.exchange(r.issuer.Token("stranger", r.fresh())).raw, "Not authorized to perform "+string(op)
		case service == "sts":
			got = r.sts(signing{access: "ADMIN", secret: "s"}, name).raw
		case service == "lambda":
			got = string(r.callLambda(key, name).raw)
		case service == "dynamodb":
			r.lease(key.access, r.clock.now(), name, cmp.Or(leaseBodies[name], `{"TableName":"app"}`), want)
			continue
		case service == "cloudwatch":
			body := []byte(`{"Namespace":"app","MetricData":[{"MetricName":"m","Value":1}]}`)
			request := r.request("GraniteServiceVersion20100801."+name, "application/x-amz-json-1.0", body)
			got = string(r.forService("monitoring", key).do(request).raw)
		default:
			got, want = string(r.using(key).call(string(op), m{}).raw), "uthorized to perform: kinesis:"+string(op)+" "
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", op, got, want)
		}
	}
}

// TestNoRouteShowsADeniedStream covers the routes whose handlers must filter their answers.
func TestNoRouteShowsADeniedStream(t *testing.T) {
	d := newExplainEnv(t)
	d.giveDan("streams: [orders]")
	d.setPolicy("orders", statement("Deny", "DAN", `"Action":"*","Resource":"*","Condition":{"Odd":{"a":"b"}}`))
	table, err := os.ReadFile("console/routes.go")
	routes := regexp.MustCompile(`pattern: "(.+?)".* needs: (\w+)`).FindAllStringSubmatch(string(table), -1)
	if len(routes) == 0 {
		t.Fatal("found no routes", err)
	}
	for _, route := range routes {
		a := d.as("DAN").visit(regexp.MustCompile(`{\w+}`).ReplaceAllString(route[1], "orders"), rewindBody)
		filters := !strings.Contains(route[1], "{") && route[2] != "operator" && !strings.Contains(string(a.raw), "orders")
		if route[2] != "anyKey" && !filters && !strings.Contains(string(a.raw), kinesis.CodeAccessDenied) {
			t.Errorf("%s: %d %s", route[1], a.status, a.raw)
		}
	}
}
