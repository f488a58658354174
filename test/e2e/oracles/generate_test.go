package oracles

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
)

// grammar generates requests. <name> stands for one of the alternatives of name, which " | "
// separates. An alternative that starts with ! is a fault: it is rare, and a request has at most one.
// «value» becomes a placeholder, and ' becomes ".
var grammar = map[string]string{
	"S":      `{'S':'a'} | {'S':'ab'} | {'S':'b'} | {'S':'Z\'<'}`,
	"N":      `{'N':'1'} | {'N':'2'} | {'N':'10'} | {'N':'0'} | {'N':'-0.25'} | {'N':'7.786911'} | !{'N':'<odd>'}`,
	"odd":    `1.0 | 1e1 | -0 | 002 | x | 1e126 | 1e-131 | 123456789012345678901234567890123456789`,
	"B":      `{'B':'YQ=='} | {'B':'YWI='} | {'B':'/w=='}`,
	"SS":     `{'SS':['a']} | {'SS':['b','a']} | {'SS':['c']} | !{'SS':[]} | !{'SS':['a','a']}`,
	"NS":     `{'NS':['1']} | {'NS':['10','2']}`,
	"L":      `{'L':[]} | {'L':[<S>,<N>]} | {'L':[<S>,<N>,<M>]}`,
	"M":      `{'M':{}} | {'M':{'s':<S>,'n':<N>}}`,
	"scalar": `<S> | <N> | <B>`,
	"value":  `<S> | <N> | <B> | <SS> | <NS> | <L> | <M> | {'S':''} | {'BS':['YQ==']} | {'BOOL':true} | {'BOOL':false} | {'NULL':true} | !{} | !{'NULL':false} | !{'S':'a','N':'1'}`,

	"table":  `'TableName':'two' | !'TableName':'absent' | !'TableName':'a b'`,
	"key":    `'k':{'S':'a'},'r':{'N':'<ra>'} | 'k':{'S':'b'},'r':{'N':'<rb>'} | !'k':{'S':'a'} | !'k':{'N':'1'},'r':{'N':'1'} | !'k':{'S':''},'r':{'N':'1'}`,
	"ra":     `1 | 2 | 10`,
	"rb":     `-1 | 0.5`,
	"owner":  `{'S':'a'} | {'S':'b'} | !{'N':'1'} | !{'S':''}`,
	"data":   `'s':<S>,'n':<N>,'b':<B>,'ss':<SS>,'ns':<NS>,'l':<L>,'m':<M>,'x':<value>`,
	"item":   `<table>,'Item':{<key>,<data>} | <table>,'Item':{<key>,'g':<owner>,<data>} | 'TableName':'one','Item':{'k':<owner>,<data>}`,
	"target": `<table>,'Key':{<key>} | <table>,'Key':{<key>} | 'TableName':'one','Key':{'k':<owner>} | !'TableName':'one','Key':{<key>}`,

	"name": `s | n | b | ss | l | m | x | y`,
	"path": `<name> | <name> | #x | m.s | #m.#n | l[0] | l[1] | l[2].s | y.z | !owner | !#undefined | !l[x]`,
	"cmp":  `= | <> | < | <= | > | >=`,
	"term": `s <cmp> «<S>» | n<cmp>«<N>» | b <cmp> «<B>» | n <cmp> m.n | <path> <cmp> «<scalar>» | <path> = «<value>» | <path> <> «<value>» | ` +
		`attribute_exists(<path>) | attribute_not_exists(<path>) | attribute_type(<path>, «{'S':'<type>'}») | begins_with(<path>, «<S>») | ` +
		`contains(<path>, «<S>») | contains(ns, «<N>») | size(<path>) <cmp> «<N>» | n BETWEEN «{'N':'0'}» AND «<N>» | <path> IN («<S>», «<N>») | ` +
		`!n = n | !size(s) | !nothing(s) | !n = | !n = :undefined | !begins_with(s, «<N>») | !((n = s)) | !contains(s)`,
	"type":      `S | N | SS | L | M | !X`,
	"condition": `<term> | <term> | <term> | NOT <term> | <term> and <term> | <term> OR <term> AND <term> | NOT (<term> OR <term>)AND <term>`,
	"update": `SET <path> = «<value>» | SET g = «<owner>» ADD n «<N>» | set n=n + «<N>» remove g | SET y = <path> - «<N>» | SET y = <path> | SET s = x, x = s | ` +
		`SET y = if_not_exists(<path>, «<value>») | SET l = list_append(l, «<L>») | REMOVE <path> | REMOVE l[0], l[1] | ADD <name> «<N>» | ADD ss «<SS>», ns «<NS>» | ` +
		`DELETE ss «<SS>» | DELETE <name> «<NS>» | !SET k = «<S>» | !REMOVE m, m.s | !REMOVE s REMOVE n | !ADD s «<S>» | !SET n | !SET n = size(s)`,

	"order": `EQ | LT | LE | GT | GE`,
	"comparison": `{'ComparisonOperator':'<order>','AttributeValueList':[<scalar>]} | {'ComparisonOperator':'<operator>','AttributeValueList':[<S>]} | ` +
		`{'ComparisonOperator':'NULL'} | {'ComparisonOperator':'NOT_NULL'} | {'ComparisonOperator':'BETWEEN','AttributeValueList':[{'N':'0'},<N>]} | !{'ComparisonOperator':'EQ'}`,
	"operator":    `NE | IN | CONTAINS | NOT_CONTAINS | BEGINS_WITH | !LIKE`,
	"expectation": `{'Exists':false} | {'Value':<scalar>} | {'Value':<N>,'Exists':true} | {'Value':<S>,'ComparisonOperator':'NE'} | <comparison> | !{'Exists':true}`,
	"expected":    ` | ,'Expected':{'<name>':<expectation>} | ,'Expected':{'n':<expectation>,'y':<expectation>} | ,'Expected':{'s':<expectation>,'n':<expectation>},'ConditionalOperator':'OR'`,
	"action": `'<name>':{'Value':<value>} | '<name>':{'Action':'DELETE'} | 'n':{'Action':'ADD','Value':<N>},'g':{'Action':'PUT','Value':<owner>} | ` +
		`'ss':{'Action':'ADD','Value':<SS>} | 'ss':{'Action':'DELETE','Value':<SS>} | 'l':{'Action':'ADD','Value':<L>} | !'s':{'Action':'ADD','Value':<S>} | !'s':{'Action':'PUT'}`,

	"if":      ` |  | ,'ConditionExpression':'<condition>' | ,'ConditionExpression':'<condition>','ReturnValuesOnConditionCheckFailure':'ALL_OLD' | !,'ConditionExpression':''`,
	"old":     ` | ,'ReturnValues':'ALL_OLD' | !,'ReturnValues':'ALL_NEW'`,
	"returns": `<old> | ,'ReturnValues':'ALL_NEW' | ,'ReturnValues':'UPDATED_NEW' | ,'ReturnValues':'UPDATED_OLD'`,
	"project": ` | ,'ProjectionExpression':'<path>' | ,'ProjectionExpression':'k,<path>' | !,'ProjectionExpression':'m, m.s'`,
	"filter":  `<project> | ,'FilterExpression':'<condition>' | ,'FilterExpression':'<condition>','Select':'COUNT'`,
	"limit":   ` | ,'Limit':2 | !,'Limit':0`,
	"range":   ` |  AND r <cmp> «<N>» |  AND r BETWEEN «{'N':'0'}» AND «<N>» | ! AND s = «<S>» | ! OR r = «<N>» | ! AND r = «<S>»`,
	"index":   `'IndexName':'keys' | 'IndexName':'some' | !'IndexName':'absent' | !'IndexName':'keys','ConsistentRead':true | !'IndexName':'keys','Select':'ALL_ATTRIBUTES'`,
	"bool":    `true | false`,
	"guard":   `'ConditionExpression':'attribute_exists(<name>)' | 'ConditionExpression':'attribute_not_exists(g)','ReturnValuesOnConditionCheckFailure':'ALL_OLD'`,
	"step":    `{'Put':{<item>}} | {'Delete':{<target>,<guard>}} | {'ConditionCheck':{<target>,<guard>}} | {'Update':{<target>,'UpdateExpression':'REMOVE <name>'}}`,

	"batched": `{'PutRequest':{'Item':{<key>,<data>}}} | {'PutRequest':{'Item':{<key>,'g':<owner>}}} | {'DeleteRequest':{'Key':{<key>}}}`,
	"batch":   `'two':[<batched>,<batched>] | 'two':[<batched>],'one':[{'DeleteRequest':{'Key':{'k':<owner>}}}] | !'two':[<batched>],'absent':[<batched>] | !'two':[]`,

	"billing": `'BillingMode':'PAY_PER_REQUEST' | 'ProvisionedThroughput':{'ReadCapacityUnits':5,'WriteCapacityUnits':7} | !'BillingMode':'PROVISIONED'`,
	"schema":  `[{'AttributeName':'k','KeyType':'HASH'}] | ![] | ![{'AttributeName':'k','KeyType':'RANGE'}] | ![{'AttributeName':'z','KeyType':'HASH'}]`,
	"tmp":     `'TableName':'tmp'`,
	"arn":     `'ResourceArn':'arn:aws:dynamodb:us-east-1:000000000000:table/one'`,
	"admin": `CreateTable <tmp>,<billing>,'KeySchema':<schema>,'AttributeDefinitions':[{'AttributeName':'k','AttributeType':'S'}] | DeleteTable <tmp> | DescribeTable <tmp> | ` +
		`DescribeTable <table> | ListTables 'Limit':<ra> | ListTables 'ExclusiveStartTableName':'one' | DescribeTimeToLive <table> | DescribeContinuousBackups <table> | ` +
		`UpdateContinuousBackups <table>,'PointInTimeRecoverySpecification':{'PointInTimeRecoveryEnabled':<bool>} | ` +
		`UpdateTimeToLive <table>,'TimeToLiveSpecification':{'AttributeName':'expires','Enabled':<bool>} | DescribeTable 'TableName':'arn:aws:dynamodb:us-east-1:000000000000:table/one' | ` +
		`TagResource <arn>,'Tags':[{'Key':'<name>','Value':'v'}] | UntagResource <arn>,'TagKeys':['<name>'] | ListTagsOfResource <arn> | ` +
		`UpdateTable <tmp>,'AttributeDefinitions':[{'AttributeName':'k','AttributeType':'S'}],'GlobalSecondaryIndexUpdates':[{'Create':{'IndexName':'new','ProvisionedThroughput':{'ReadCapacityUnits':1,'WriteCapacityUnits':2},'KeySchema':<schema>,'Projection':{'ProjectionType':'ALL'}}}]`,

	"read": `GetItem <target><project> | GetItem <target>,'AttributesToGet':['k','<name>'] | Scan <table><filter><limit> | Scan <table>,'FilterExpression':'<condition>' | ` +
		`Scan <table>,'ScanFilter':{'<name>':<comparison>} | Scan <table>,<index><limit> | ` +
		`Query <table>,'KeyConditionExpression':'k = «<owner>»<range>','ScanIndexForward':<bool><filter><limit> | Query <table>,<index>,'KeyConditionExpression':'g = «<owner>»<range>'<limit> | ` +
		`Query <table>,'KeyConditions':{'k':{'ComparisonOperator':'EQ','AttributeValueList':[<owner>]},'r':{'ComparisonOperator':'<order>','AttributeValueList':[<N>]}} | !Scan <table>,'Segment':2,'TotalSegments':2`,
	"write": `PutItem <item><if><old> | PutItem <item><expected> | UpdateItem <target>,'UpdateExpression':'<update>'<if><returns> | UpdateItem <target>,'UpdateExpression':'<update>'<returns> | ` +
		`UpdateItem <target>,'AttributeUpdates':{<action>}<expected><returns>`,
	"request": `<read> | <read> | <read> | <write> | <write> | <write> | <write> | <write> | <admin> | <rare>`,
	"rare":    `DeleteItem <target><if><old> | DeleteItem <target><expected> | TransactWriteItems 'TransactItems':[<step>,<step>] | BatchWriteItem 'RequestItems':{<batch>}`,
}

var (
	symbol  = regexp.MustCompile(`<\w+>`)
	literal = regexp.MustCompile(`«.*?»`)
	alias   = regexp.MustCompile(`#\w\b`)
)

func generate(random *rand.Rand) (op, body string) {
	faulty := false
	var expand func(string) string
	expand = func(name string) string {
		alternatives := strings.Split(grammar[strings.Trim(name, "<>")], " | ")
		for {
			text, fault := strings.CutPrefix(alternatives[random.IntN(len(alternatives))], "!")
			if !fault || !faulty && random.IntN(len(alternatives)+100) < len(alternatives) {
				faulty = faulty || fault
				return symbol.ReplaceAllStringFunc(text, expand)
			}
		}
	}
	op, body, _ = strings.Cut(expand("request"), " ")
	var values []string
	body = literal.ReplaceAllStringFunc(body, func(v string) string {
		name := fmt.Sprint(":v", len(values))
		values = append(values, "'"+name+"':"+strings.Trim(v, "«»"))
		return name
	})
	if values != nil {
		body += ",'ExpressionAttributeValues':{" + strings.Join(values, ",") + "}"
	}
	names := object{}
	for _, name := range alias.FindAllString(body, -1) {
		names[name] = name[1:]
	}
	if len(names) > 0 {
		body += ",'ExpressionAttributeNames':" + encode(names)
	}
	return op, "{" + strings.ReplaceAll(body, "'", `"`) + "}"
}
