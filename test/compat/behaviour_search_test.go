package compat

import (
	"fmt"

	"shardstream/test/harness/form"
)

// lastRecord is the partition key and the data of the last record of a stream.
const lastRecord = "end"

func (tr *trial) document(id int) string {
	return fmt.Sprintf(`{"id":%d,"status":%s,"total":%s,"version":%s,"user":{"name":%s},"tags":%s,%s}`, id,
		tr.pick(`"paid"`, `"Paid"`, `"failed"`, `null`), tr.pick("5", "250", "250.0", "-7.25", "1e3"),
		tr.pick(`"1.1"`, `"1.10"`, `"2"`, `"beta"`), tr.pick(`"ann"`, `"M\u00fcller"`), tr.pick(`[]`, `["a"]`, `["a","b"]`),
		tr.pick(`"log":{"level":"error"}`, `"log.level":"error"`, `"log":{"level":"info"}`))
}

// putDocuments fills the stream that searches and filters read.
func (tr *trial) putDocuments() {
	records := []string{"ERROR plain text", `{"cut":`, `{"version":"1.1","log.level":"error"}`}
	for id := range 30 {
		records = append(records, tr.document(id))
	}
	tr.fillStream("documents", records...)
}

func (tr *trial) fillStream(stream string, records ...string) {
	tr.change(tr.t, "CreateStream", stream, m{"ShardCount": 1})
	var entries []m
	for _, data := range records {
		entries = append(entries, m{"PartitionKey": tr.pick("eu-1", "eu-2", "us-1"), "Data": []byte(data)})
	}
	entries = append(entries, m{"PartitionKey": lastRecord, "Data": []byte(lastRecord)})
	tr.call(tr.t, kinesis+"PutRecords", m{"StreamName": stream, "Records": entries})
}

func (tr *trial) searchDocuments() {
	search := func(kind string, args ...string) {
		tr.seen = append(tr.seen, tr.execute(kind, "", append([]string{"search", "documents"}, args...)...))
	}
	search("search: = or != with a number, on text", "--where", "version = 1.10")
	search("search: = or != with a number, on text", "--where", "version != 1.10")
	search("search: a nested pattern, on keys with dots", "--pattern", `{"log":{"level":["error"]}}`)
	for range form.Size(10, 100) {
		search("search: a condition", "--where", tr.condition())
		search("search: two conditions", "--where", tr.condition()+tr.pick(" and ", " or ")+tr.condition())
		search("search: a pattern", "--pattern", tr.pattern())
		search("search: text", tr.pick("paid", "müller", "ERROR", "--regexp=to.al\":2", "--key=eu-*"), tr.pick("--json", "-n3", "-q"))
	}
}

func (tr *trial) condition() string {
	operator := tr.pick(" = ", " != ", " < ", " <= ", " > ", ">=")
	return tr.pick(
		tr.pick("id", "total", "absent")+operator+tr.pick("5", "250.00", "-1", "1000", `"5"`),
		tr.pick("status", "user.name", "$.tags[*]", "tags[1]", "log.level")+operator+tr.pick("paid", "'ann'", "b", "null", "error"),
		"version"+operator+tr.pick(`"1.10"`, "2", "beta"),
		tr.pick("$.tags[0]", "$.log", "id =", "(id = 1)"),
	)
}

func (tr *trial) pattern() string {
	field := func() string {
		onText := tr.pick(`"paid"`, `"a","ann"`, "null", `{"prefix":"p"}`, `{"suffix":"n"}`, `{"equals-ignore-case":"PAID"}`,
			`{"anything-but":["paid","a"]}`, `{"exists":true}`, `{"exists":false}`)
		onNumber := tr.pick("250", `"5"`, `{"numeric":[">",0,"<=",250]}`, `{"numeric":["=",1000]}`)
		return tr.pick(`"status":[`+onText+`]`, `"tags":[`+onText+`]`, `"user":{"name":[`+onText+`]}`, `"total":[`+onNumber+`]`)
	}
	return "{" + tr.pick(field(), field()+`,"id":[{"numeric":["<",20]}]`, `"$or":[{`+field()+`},{`+field()+`}]`) + "}"
}
