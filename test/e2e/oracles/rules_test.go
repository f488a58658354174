package oracles

import "regexp"

// difference holds a request and two outcomes. An outcome has the status, the answer, the error
// text, and " stores ITEM" for each item that the other server lacks.
type difference struct{ oracle, request, ours, theirs string }

// rule names one behaviour of an oracle. The other fields are regular expressions.
type rule struct{ name, request, ours, theirs string }

// explain returns the name of the first rule that matches, or "".
func (d difference) explain(confirmed bool) string {
	matches := func(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }
	candidates := rules[d.oracle]
	if confirmed && d.oracle == "moto" {
		candidates = append([]rule{laxMoto}, candidates...)
	}
	for _, r := range candidates {
		if matches(r.request, d.request) && matches(r.ours, d.ours) && matches(r.theirs, d.theirs) {
			return r.name
		}
	}
	return ""
}

const (
	noItem  = "returns no item with a failed condition"
	ok      = `^200`
	failed  = `CheckFailedException`
	invalid = `"ValidationException"} `
	passed  = ok + `|` + invalid // the condition held
	judged  = passed + `|` + failed
	crashed = `^500`
	numbers = `numeric value|Number \w+flow|38 significant`
)

// laxMoto applies only if dynalite gives our answer.
var laxMoto = rule{"lacks a validation that dynalite has too", ``, invalid, ``}

// Both oracles have these behaviours. The store follows DynamoDB's API reference.
var (
	existsOnly = rule{"ignores Value beside Exists: true", `},"Exists":true`, failed, passed}
	bothAbsent = rule{"takes two absent attributes for equal", `n (=|<>|<=|>=) m\.n`, judged, judged}
	deleteNew  = rule{"lets DeleteItem ask for ALL_NEW", `^DeleteItem`, `ReturnValues can only`, ``}
	unchecked  = rule{"does not check the numbers of a comparison in Expected", `"Expected".*ComparisonOperator`, numbers, ``}
	newIndex   = rule{"does not check the key of a new index", `^UpdateTable`, `Invalid KeySchema|not defined in`, ok + `|NotFound`}
	emptyIndex = rule{"accepts an empty index key", `{"S":""}`, `secondary index key.*empty string value|empty string value. Key: g`, ok + `|` + failed}
)

var rules = map[string][]rule{
	"dynalite": {
		{"lacks transactions and backups", `^(Transact|\w+Backups)`, ``, `UnknownOperation`},
		{"lacks time to live", `^\w+TimeToLive`, ``, `UnknownOperation|"DISABLED"`},
		{"takes no ARN as a table's name", `"TableName":"arn:`, ok, invalid},
		{noItem, `Failure":"ALL_OLD`, `^400 {"Item".*failed$`, failed + `.*failed$`},
		existsOnly, bothAbsent, deleteNew, unchecked, emptyIndex, newIndex,
		{"evaluates only the first term of a legacy OR", `"ConditionalOperator":"OR"`, passed, failed},
		{"shifts a list between two removals", `REMOVE l\[0\], l\[1\]`, ok, ok},
		{"gives an empty string no size", `size\(.* holds an empty string`, judged, judged},
		{"ignores a new index", `^UpdateTable`, `"IndexName":"new"`, ok},
		{"scans an index with ConsistentRead", `^Scan`, `Consistent reads`, ok},
		{"queries an empty hash key", `^Query`, `empty string value`, ok},
	},
	"moto": {
		{"reports backups, which the store lacks", `^\w+Backups`, `"ContinuousBackupsStatus":"DISABLED"|point-in-time recovery`, ok + `|NotFound`},
		{"repeats a change of the time to live", `^UpdateTimeToLive`, `is already`, ok},
		{"keeps the attribute of a disabled time to live", `^DescribeTimeToLive`, `"DISABLED"`, `"AttributeName".*"DISABLED"`},
		{"ignores Expected in DeleteItem", `^DeleteItem.*"Expected"`, failed, ok},
		existsOnly, bothAbsent, deleteNew, unchecked, emptyIndex, newIndex,
		{"ignores ComparisonOperator beside Value", `},"ComparisonOperator":"NE"`, judged, judged},
		{"ignores ConditionalOperator", `"ConditionalOperator":"OR"`, passed, failed},
		{"ignores AttributesToGet", `^GetItem.*AttributesToGet`, ok, ok},
		{"lists tables in the order of creation", `^ListTables`, `tmp`, `two`},
		{"keeps a replaced tag", `^ListTags`, ok, ok},
		{"takes an absent attribute for NULL", `(=|<>) :v.*":v\d":{"NULL":true}`, judged, judged},
		{"fails NE and NOT_CONTAINS for an absent attribute", `ScanFilter.*"(NE|NOT_CONTAINS)"`, ok, ok},
		{"keeps an empty set", `"Action":"DELETE","Value"`, ok, `"SS":\[\]`},
		{"stores a legacy PUT of BOOL or B as a string", `AttributeUpdates.*"(BOOL|B)"`, ok, `"S":"(True|False|b')`},
		{"takes a legacy PUT of NULL for DELETE", `AttributeUpdates":{"\w+":{"Value":{"NULL"`, ok, ok},
		{"keeps needless zeros and exponents", ``, ok, `"N":"(-0|002|1e1|1E\+1|-?\d+\.\d*0)"`},
		{"crashes on an exponent", `"1e1"`, judged, crashed},
		{"takes false for 0 and true for 1", `(=|<>) :v.*":v\d":{"BOOL"`, judged, judged},
		{"takes a stored BOOL for a number", `BETWEEN`, `"[bn]":{"BOOL"`, ok},
		{"changes a copy together with its source", `"UpdateExpression":"(ADD|DELETE)`, `^200.* stores .*"y":{"(SS|N)"`, `^200.* stores `},
		{"shows an index's capacity on a PAY_PER_REQUEST table", `^UpdateTable`, `"ALL"}}`, `"ALL"},"Provisioned`},
		{"does not check the name of a table", `"a b"`, invalid, `NotFound`},
		{"misnames the error for a time to live's missing table", `^\w+TimeToLive`, `ResourceNotFoundException`, `"ResourceNotFound"`},
		{"does not check keys and values in a transaction", `^Transact`, invalid + `.*([kK]ey|empty|duplicates|datatypes|` + numbers + `)`, ok + `|` + crashed},
		{"does not cancel a transaction for a key that does not fit", `^Transact`, `"ValidationError"`, ok + `|ConditionalCheckFailed|"KeyError"|` + invalid + `.*[kK]ey`},
		{"crashes on a legacy PUT of BS", `AttributeUpdates.*"BS"`, ok, crashed},
		{"derives UPDATED_OLD and UPDATED_NEW by comparing items", `"UPDATED_`, `^200 \S+ $`, `^200 \S+ $`},
		{"fails on size() of an attribute without a size", `size\(`, judged, crashed + `|Bad Filter`},
		{"crashes on operands of different types", `[<>]=? ?[:m]|BETWEEN|"[LG][TE]"|(?i:begins_with|contains)`, judged, crashed},
		{"crashes on a path through a scalar", `Expression":"[^"]*[.[]`, judged, crashed},
		{"cancels a transaction that is invalid or names no table", `^Transact`, invalid + `|ResourceNotFound`, `TransactionCanceled`},
	},
}
