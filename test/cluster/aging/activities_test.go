package aging

import (
	"encoding/xml"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"
)

// An activity runs its rounds on a fixed schedule. It catches up after a delay, so that all windows get the same work.
// A round fails unless it sees its effect.
type activity struct {
	name  string
	every time.Duration
	round func(*client)
}

var activities = []activity{
	{"records", 500 * time.Millisecond, func(c *client) { c.get("history", c.put("history", 25)) }},
	{"steady", 10 * time.Second, useSteady},
	{"reshards", 15 * time.Second, func(c *client) { c.scale("steady", 3-c.round%2) }},
	{"archive", 20 * time.Second, func(c *client) { c.put("shifting", 5); c.scale("shifting", 2-c.round%2) }},
	{"keys", 20 * time.Second, func(c *client) { c.encrypt("history") }},
	{"streams", 5 * time.Second, useStream},
	{"consumers", 4 * time.Second, useConsumer},
	{"queues", 6 * time.Second, useQueue},
	{"lasting-queues", 3 * time.Second, useLastingQueue},
	{"mappings", 8 * time.Second, useMapping},
	{"channels", 10 * time.Second, useChannel},
	{"mirrors", 12 * time.Second, useMirror},
	{"leases", 5 * time.Second, useTable},
	{"sessions", time.Second, useSession},
	{"console", 7 * time.Second, useConsole},
	{"backups", time.Minute, backUp},
	{"expiry", 20 * time.Second, readOldest},
}

// settle creates what stays for the whole run. The stream steady has reshards and one consumer of each kind.
// The stream history is encrypted and compressed, and spends its second day in the archive. So do the closed shards of shifting.
func settle(c *client) {
	c.createStream("history", m{"ShardCount": 2})
	c.change("IncreaseStreamRetentionPeriod", "history", m{"RetentionPeriodHours": 48})
	c.console("PUT", "streams/history/compression", m{"compression": "small"})
	c.createStream("shifting", m{"ShardCount": 1})
	c.change("IncreaseStreamRetentionPeriod", "shifting", m{"RetentionPeriodHours": 48})
	for i := range c.shiftingQueues {
		c.shiftingQueues[i] = c.createQueue("shifting", fmt.Sprint("shifting-", i))
	}
	c.createStream("steady", m{"ShardCount": 2})
	c.change("EnableEnhancedMonitoring", "steady", m{"ShardLevelMetrics": []string{"ALL"}})
	c.steadyQueue, c.steadyConsumer = c.createQueue("steady", c.name), c.createConsumer("steady")
	c.createMapping("steady")
	c.createChannel("steady", "steady")
	c.createMirror("steady-copy", "steady")
	c.createTable("history")
	c.cleanups = nil
}

func useSteady(c *client) {
	p := c.put("steady", 10)
	c.subscribe(c.steadyConsumer, p)
	c.work(c.steadyQueue)
	c.awaitHandled()
	c.awaitDelivered("steady")
	c.get("steady-copy", p)
	c.checkpoint("history", c.put("history", 1))
}

func useStream(c *client) {
	c.api.AccessKey = "TENANT"
	if c.round%3 == 0 {
		c.createStream(c.name, m{"StreamModeDetails": m{"StreamMode": "ON_DEMAND"}})
	} else {
		c.createStream(c.name, m{"ShardCount": 1, "Tags": m{c.name: "tag"}})
		c.put(c.name, 10)
		c.scale(c.name, 2)
	}
	c.refused("Quota exceeded", func() { c.change("IncreaseStreamRetentionPeriod", c.name, m{"RetentionPeriodHours": 72}) })
	c.api.AccessKey = "ADMIN"
	c.grant(arnOf(c.name), "GetRecords")
	c.encrypt(c.name)
	c.change("EnableEnhancedMonitoring", c.name, m{"ShardLevelMetrics": []string{"ALL"}})
	c.get(c.name, c.put(c.name, 20))
	c.search(c.name, m{"text": c.name})
	c.console("GET", "streams/"+c.name+"/traffic", nil)
}

func useConsumer(c *client) {
	stream := c.someStream()
	if c.round%3 == 1 {
		stream = "history" // its shards never end
	}
	arn := c.createConsumer(stream)
	c.grant(arn, "SubscribeToShard")
	c.subscribe(arn, c.put(stream, 2))
}

func useQueue(c *client) {
	stream := c.someStream()
	arn := c.createQueue(stream, c.name)
	c.put(stream, 15)
	c.work(arn)
}

// useLastingQueue passes large records through several queues, so that a leak per ledger or per cached record shows in a short run.
func useLastingQueue(c *client) {
	data := encode(m{"mark": c.name, "note": strings.Repeat("x", 24<<10)})
	c.kinesis("PutRecord", m{"StreamName": "shifting", "PartitionKey": c.name, "Data": data})
	c.work(c.shiftingQueues[c.round%len(c.shiftingQueues)])
}

// useMapping takes a new stream, because the function can't tell two mappings of one stream apart.
func useMapping(c *client) {
	c.createStream(c.name, m{"ShardCount": 1})
	c.createMapping(c.name)
	c.put(c.name, 10)
	c.awaitHandled()
}

func useChannel(c *client) {
	stream := c.someStream()
	c.createChannel(stream, c.name)
	c.put(stream, 5)
	c.awaitDelivered(c.name)
}

func useMirror(c *client) {
	mirror := c.name + "-copy"
	c.createStream(c.name, m{"ShardCount": 1})
	c.createMirror(mirror, c.name)
	c.get(mirror, c.put(c.name, 10))
	if c.round%3 == 0 {
		var step any
		c.await("the promotion", func() bool {
			request := m{"force": true, "acceptLoss": []string{"unfenced"}, "sinceMs": at(step, "sinceMs")}
			step = c.console("POST", "streams/"+mirror+"/mirror/promote", request)
			return at(step, "done") == true
		})
		c.put(mirror, 1)
	}
}

func useTable(c *client) {
	c.createTable(c.name)
	c.checkpoint(c.name, c.put("steady", 1))
}

func useSession(c *client) {
	form := url.Values{
		"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"},
		"RoleArn": {roleARN + "pod"}, "RoleSessionName": {c.name}, "WebIdentityToken": {c.issuer.Token(c.name)},
	}
	var answer struct {
		Key struct{ AccessKeyId, SecretAccessKey, SessionToken string } `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	body := c.send(request{service: "sts", contentType: "application/x-www-form-urlencoded", body: []byte(form.Encode())})
	c.must(xml.Unmarshal(body, &answer))
	c.api.AccessKey = answer.Key.AccessKeyId
	c.api.SecretKey = answer.Key.SecretAccessKey
	c.api.SessionToken = answer.Key.SessionToken
	c.kinesis("PutRecord", m{"StreamName": "steady", "PartitionKey": c.name, "Data": encode(m{"mark": c.name})})
	c.console("POST", "session", m{"proofHash": strings.Repeat("0", 64)})
	c.refused("AccessDenied", func() { c.shards(c.name) })
}

func useConsole(c *client) {
	for _, path := range []string{"streams", "stream-sizes", "load", "traffic", "mirrors", "cluster", "policy-warnings", "streams/steady"} {
		c.console("GET", path, nil)
	}
	c.await("consumers", func() bool { return len(list(c.console("GET", "consumers", nil), "consumers")) > 0 })
	c.await("the live tail", func() bool { return len(list(c.console("POST", "streams/history/tail", m{}), "records")) > 0 })
	since := time.Now().Add(-time.Second)
	c.refused("ResourceNotFound", func() { c.kinesis("DeleteStream", m{"StreamName": c.name}) })
	c.search("audit", m{"text": c.name, "fromMs": since.UnixMilli()})
}

// backUp uses a new location, because a location keeps its backups for at least an hour.
func backUp(c *client) {
	args := []string{"backup", c.Path(c.name), "--certs", c.Path("certs/backup")}
	c.cleanup(func() {
		_, err := c.Operate(c.ctx, append(args, "--forget")...)
		c.must(err)
		c.must(os.RemoveAll(c.Path(c.name)))
	})
	var made struct{ Records int }
	c.put("history", 1)
	c.must(c.Ask(c.ctx, &made, args...))
	c.expect(made.Records > 0, "the backup has no records")
}

// readOldest checks that records expire. Its reads go to the archive.
func readOldest(c *client) {
	began := time.Now()
	c.read("history", "shardId-000000000000", m{"ShardIteratorType": "TRIM_HORIZON"}, func(records []any) bool {
		for _, r := range records {
			arrival, _ := at(r, "ApproximateArrivalTimestamp").(float64)
			age := began.Sub(time.Unix(int64(arrival), 0))
			c.expect(age < 2*c.day+time.Minute, "a record is %v old", age)
		}
		return len(records) > 0
	})
}
