// Package oracles sends generated requests to the lease store and to two imitations of DynamoDB,
// dynalite and moto. A difference fails the test unless a rule explains it. The package also mirrors a
// stream of kinesalite, an imitation of Kinesis. Run `make test-outside ONLY=oracles`.
package oracles

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

var (
	program   string
	installed = os.Getenv("SHARDSTREAM_ORACLES") // the directory with the oracles
)

func TestMain(m *testing.M) {
	if installed != "" {
		os.Exit(proctest.Run(&program, m.Run))
	}
	m.Run()
}

type object = map[string]any

func encode(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

type server struct {
	t         *testing.T
	name, url string
}

func start(t *testing.T, name string, command ...string) server {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "NODE_PATH="+filepath.Join(installed, "node_modules"), "MOTO_ACCOUNT_ID=000000000000")
	p, s := proctest.Start(t, name, filepath.Join(cmd.Dir, "log"), cmd), server{t: t, name: name}
	proctest.Eventually(t, func() error {
		if err := p.Err(); err != nil {
			t.Fatal(err, p.Output())
		}
		if s.url = regexp.MustCompile(`http://127.0.0.1:\d+`).FindString(p.Output()); s.url == "" {
			return errors.New(name + " has printed no address")
		}
		return nil
	})
	return s
}

func (s server) call(op, body string) (status int, answer object) {
	req, _ := http.NewRequest("POST", s.url, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("X-Amz-Target", "DynamoDB_20120810."+op)
	req.Header.Set("X-Amz-Date", "20260101T000000Z")
	req.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=a/20260101/us-east-1/dynamodb/aws4_request, SignedHeaders=host, Signature=0")
	resp, err := (&http.Client{Timeout: proctest.MaxWait}).Do(req)
	if err != nil {
		s.t.Fatalf("%s: %s %s: %v", s.name, op, body, err)
	}
	defer resp.Body.Close()
	var v any // dynalite answers TagResource with an empty string
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil && err != io.EOF && resp.StatusCode == 200 {
		s.t.Fatalf("%s: %s %s: %v", s.name, op, body, err)
	}
	if answer, _ = v.(object); answer == nil {
		answer = object{}
	}
	return resp.StatusCode, answer
}

func (s server) must(op, body string) object {
	status, answer := s.call(op, body)
	if status != 200 {
		s.t.Fatalf("%s: %s %s: %d %v", s.name, op, body, status, answer)
	}
	return answer
}

// uncompared lists error texts, and the members that depend on time or that only some servers send.
var uncompared = strings.Fields(`message Message ConsumedCapacity CreationDateTime TableId TableStatus IndexStatus IndexArn Backfilling
	ItemCount TableSizeBytes IndexSizeBytes NumberOfDecreasesToday BillingModeSummary TableThroughputModeSummary DeletionProtectionEnabled
	LocalSecondaryIndexes WarmThroughput EarliestRestorableDateTime LatestRestorableDateTime`)

func sortList(v any) {
	list, _ := v.([]any)
	slices.SortFunc(list, func(a, b any) int { return strings.Compare(encode(a), encode(b)) })
}

// normalize removes the uncompared members and empty optional members, and sorts unordered lists.
func normalize(v any) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			normalize(element)
		}
	case object:
		for name, member := range v {
			normalize(member)
			switch name {
			case "SS", "NS", "BS", "Tags", "AttributeDefinitions":
				sortList(member)
			case "__type":
				v[name] = member.(string)[strings.Index(member.(string), "#")+1:]
			case "Attributes", "ItemCollectionMetrics", "GlobalSecondaryIndexes", "ProvisionedThroughput":
				if s := encode(member); len(s) == 2 || strings.Contains(s, `Units":0`) {
					delete(v, name)
				}
			}
			if slices.Contains(uncompared, name) {
				delete(v, name)
			}
		}
	}
}

// run returns the comparable form of an answer, and its error text. It joins the pages of a search.
func (s server) run(op, body string) (result, text string) {
	status, answer := s.call(op, body)
	for pages := 0; answer["LastEvaluatedKey"] != nil && pages < 10; pages++ {
		var page object
		status, page = s.call(op, `{"ExclusiveStartKey":`+encode(answer["LastEvaluatedKey"])+","+body[1:])
		if status != 200 {
			answer = page
			break
		}
		if items, ok := answer["Items"].([]any); ok {
			page["Items"] = append(items, page["Items"].([]any)...)
		}
		for _, count := range []string{"Count", "ScannedCount"} {
			page[count] = page[count].(float64) + answer[count].(float64)
		}
		answer = page
	}
	text, _ = answer["message"].(string)
	normalize(answer)
	if op == "Scan" {
		sortList(answer["Items"])
	}
	return fmt.Sprint(status, " ", encode(answer)), text
}

// contents maps the body of a DeleteItem to the body of a PutItem, for each item.
func (s server) contents() map[string]string {
	all := map[string]string{}
	for _, table := range []string{"one", "two"} {
		for _, item := range s.must("Scan", encode(object{"TableName": table}))["Items"].([]any) {
			normalize(item)
			key := object{"k": item.(object)["k"]}
			if table == "two" {
				key["r"] = item.(object)["r"]
			}
			all[encode(object{"TableName": table, "Key": key})] = encode(object{"TableName": table, "Item": item})
		}
	}
	return all
}

// align gives the server these contents, so that a difference counts once. It returns the items that differed.
func (s server) align(want map[string]string) (ours, theirs string) {
	got := s.contents()
	for key, item := range got {
		if want[key] != item {
			theirs += " stores " + item
			s.must("DeleteItem", key)
		}
	}
	for key, item := range want {
		if got[key] != item {
			ours += " stores " + item
			s.must("PutItem", item)
		}
	}
	return ours, theirs
}

// settle waits for dynalite, which changes tables in the background.
func (s server) settle(table string) {
	proctest.Eventually(s.t, func() error {
		if _, answer := s.call("DescribeTable", encode(object{"TableName": table})); strings.Contains(encode(answer), `ING"`) {
			return fmt.Errorf("%s: %v", s.name, answer)
		}
		return nil
	})
}

func (s server) createTables() {
	const (
		create = `{"BillingMode":"PAY_PER_REQUEST","TableName":%q,"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}%s],"KeySchema":[{"AttributeName":"k","KeyType":"HASH"}%s}`
		ranged = `,{"AttributeName":"r","KeyType":"RANGE"}]`
		index  = `{"KeySchema":[{"AttributeName":"g","KeyType":"HASH"}` + ranged
	)
	s.must("CreateTable", fmt.Sprintf(create, "one", "", "]"))
	s.must("CreateTable", fmt.Sprintf(create, "two", `,{"AttributeName":"r","AttributeType":"N"},{"AttributeName":"g","AttributeType":"S"}`, ranged+`,"GlobalSecondaryIndexes":[`+
		index+`,"IndexName":"keys","Projection":{"ProjectionType":"KEYS_ONLY"}},`+index+`,"IndexName":"some","Projection":{"ProjectionType":"INCLUDE","NonKeyAttributes":["s"]}}]`))
	s.settle("one")
	s.settle("two")
}

const (
	// An exception in dynalite becomes status 500, as it does in moto.
	dynalite = `const s = require("dynalite")({createTableMs: 0, deleteTableMs: 0, updateTableMs: 0}); let last
s.on("request", (_, response) => last = response)
process.on("uncaughtException", e => last.writeHead(500).end(JSON.stringify({message: e.message})))
s.listen(0, "127.0.0.1", () => console.log("http://127.0.0.1:" + s.address().port))`
	moto = `from moto.server import create_backend_app; create_backend_app("dynamodb").run("127.0.0.1", 0, debug=False)`
)

func TestOraclesAgree(t *testing.T) {
	if installed == "" {
		t.Skip("run make test-outside ONLY=oracles")
	}
	store := start(t, "shardstream", program, "dev", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0")
	oracles := []server{start(t, "dynalite", "node", "-e", dynalite), start(t, "moto", filepath.Join(installed, "venv/bin/python"), "-c", moto)}
	all := append([]server{store}, oracles...)
	for _, s := range all {
		s.createTables()
	}
	// The default is fixed, because new seeds find ever rarer faults of the oracles.
	seed := uint64(proctest.Count(t, "SHARDSTREAM_SEED", 1))
	random, counts := rand.New(rand.NewPCG(seed, 0)), map[string]int{}
	var contents map[string]string
	for range proctest.Count(t, "SHARDSTREAM_REQUESTS", 5000) {
		op, body := generate(random)
		want, text := store.run(op, body)
		counts["requests with status "+want[:3]]++
		request := op + " " + body
		if strings.Contains(fmt.Sprint(contents), `{"S":""}`) {
			request += " while the store holds an empty string"
		}
		writes := strings.Contains(op, "Item") && op != "GetItem"
		if writes {
			contents = store.contents()
		}
		var differences []difference
		for _, o := range oracles {
			got, theirText := o.run(op, body)
			var ours, theirs string
			if writes {
				ours, theirs = o.align(contents)
			} else if strings.HasSuffix(op, "Table") {
				o.settle("tmp")
			}
			if want+ours == got+theirs {
				counts[o.name+" agrees"]++
			} else {
				differences = append(differences, difference{o.name, request, want + " " + text + ours, got + " " + theirText + theirs})
			}
		}
		counts[fmt.Sprintf("requests on which %d oracles differ", len(differences))]++
		confirmed := len(differences) == 1
		for _, d := range differences {
			name := d.explain(confirmed)
			confirmed = confirmed || name == noItem
			if name == "" {
				name = "UNEXPLAINED"
				t.Errorf("%s differs (%d of 2 do): %s\n  ours: %s\ntheirs: %s", d.oracle, len(differences), d.request, d.ours, d.theirs)
			}
			counts[d.oracle+": "+name]++
		}
		if differences != nil && strings.Contains(body, `"tmp"`) {
			for _, s := range all {
				s.call("DeleteTable", `{"TableName":"tmp"}`)
				s.settle("tmp")
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Printf("%6d  %s\n", counts[name], name)
	}
}
