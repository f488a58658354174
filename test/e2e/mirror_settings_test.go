package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/mirrorcheck/definition"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

const (
	mirrorAll         = "mirror create --all --poll 200ms --role " + proctest.SourceRole
	mirrorAllSettings = mirrorAll + " --with-settings"
	kinesisARNPrefix  = "arn:aws:kinesis:us-east-1:000000000000:"
)

// newSettingsSites returns two sites that can mirror each other. Each has its own keyring, bucket and catalog.
func newSettingsSites(t *testing.T) (a, b *mirrorSite) {
	sites := [2]*mirrorSite{newMirrorSite(t), newMirrorSite(t)}
	for i, s := range sites {
		// The server is both the function and an empty Iceberg catalog.
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/tables/") {
				http.Error(w, `{"error":{"type":"NoSuchTableException","code":404}}`, http.StatusNotFound)
				return
			}
			fmt.Fprint(w, `{"metadata":{"format-version":2,"table-uuid":"u","location":"s3://lake/clicks"}}`)
		}))
		t.Cleanup(server.Close)
		dir := t.TempDir()
		s.UseKeyring()
		must(t, os.Mkdir(filepath.Join(dir, "lake"), 0o700))
		must(t, os.Mkdir(filepath.Join(dir, "web"), 0o700))
		const schema = `{"type":"object","required":["time"],"properties":{"time":{"type":"string","format":"date-time"}}}`
		must(t, os.WriteFile(filepath.Join(dir, "web", "click.json"), []byte(schema), 0o600))
		role := fmt.Sprintf(`{arn: "arn:aws:iam::000000000000:role/shardstream", endpoint: "file://%s", buckets: [lake], catalog: {url: %q}}`, dir, server.URL)
		s.Flags = append(s.Flags, "--transition-delay=0s", "--queues-on-provisioned", "--audit-log=stream:audit",
			"--schemas", dir, "--function", "charge="+server.URL, "--delivery-roles", proctest.SourceRoles(t, sites[1-i].Endpoint(), role))
		cluster.Serve(t, s.Node)
	}
	return sites[0], sites[1]
}

// definitions returns those of the stream orders.
func (s *mirrorSite) definitions() definition.Set {
	s.t.Helper()
	var inventory struct{ Definitions definition.Set }
	response := newCaller(s.t, s.Endpoint()).expect("GET streams/orders/inventory", "", "200 ")
	must(s.t, json.Unmarshal([]byte(response[4:]), &inventory))
	return inventory.Definitions
}

func (s *mirrorSite) consumerID(kind, name string) string {
	r, _ := s.definitions().Find(kind, name)
	return r.ID
}

func (s *mirrorSite) postToLambda(path, body string) {
	s.t.Helper()
	response, err := http.Post(s.Endpoint()+path, "application/json", strings.NewReader(body))
	must(s.t, err)
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode/100 != 2 {
		s.t.Fatalf("%s: %s", path, text)
	}
}

// setTagsAndPolicies gives each resource a tag and, if it can have one, a policy that contains its own ARN.
func (s *mirrorSite) setTagsAndPolicies(account string) {
	c := newCaller(s.t, s.Endpoint())
	for path, action := range map[string]string{
		"stream/orders": "GetRecords",
		"stream/orders/consumer/" + s.consumerID(definition.KindFanOut, "reader"): "SubscribeToShard",
		"queue/" + s.consumerID("queue", "jobs"):                                  "DescribeQueue",
		"channel/" + s.consumerID("channel", "raw"):                               "",
	} {
		arn := kinesisARNPrefix + path
		c.expect("TagResource", fmt.Sprintf(`{"ResourceARN":%q,"Tags":{"partner":%q}}`, arn, account), "200 ")
		if action != "" {
			policy := fmt.Sprintf(`{"Statement":[{"Effect":"Allow","Principal":{"AWS":%q},"Action":"kinesis:%s","Resource":%q}]}`, account, action, arn)
			c.expect("PutResourcePolicy", fmt.Sprintf(`{"ResourceARN":%q,"Policy":%q}`, arn, policy), "200 ")
		}
	}
	arn := "arn:aws:lambda:us-east-1:000000000000:event-source-mapping:" + s.consumerID("mapping", "charge")
	s.postToLambda("/2017-03-31/tags/"+arn, `{"Tags":{"partner":"`+account+`"}}`)
}

func (s *mirrorSite) useEachSetting() {
	for _, line := range []string{
		"stream create orders --shards 1",
		"stream create rejected --shards 1",
		"stream encryption orders on",
		"stream compression orders small",
		"stream retention orders 48h",
		"stream retention orders --max-size 64MiB --yes",
		"stream protect orders",
		`mapping create charge orders --filter {"data":{"status":["paid"]}} --batch-size 7 --batch-window 2s --parallel 3 --retries 4 ` +
			"--max-age 2h --bisect --partial-failures --on-failure rejected",
		"queue create jobs orders --visibility 5m --max-receives 2",
		"channel create raw orders --bucket s3://lake/raw --format string --compression gzip --freshness 1h --logging --storage-class glacier-ir",
		"channel create rows orders --bucket lake --table web.clicks --schema web/click --partition-column time --freshness 1h " +
			"--dead-letter-prefix bad/",
	} {
		s.run(line)
	}
	c := newCaller(s.t, s.Endpoint())
	c.expect("EnableEnhancedMonitoring", `{"StreamName":"orders","ShardLevelMetrics":["ALL"]}`, "200 ")
	c.expect("UpdateChannel", `{"ChannelARN":"`+kinesisARNPrefix+"channel/"+s.consumerID("channel", "rows")+`",
		"LoggingConfiguration":{"CloudWatchLogs":{"Enabled":true,"LogGroupName":"group","LogStreamName":"stream"}}}`, "200 ")
	c.expect("RegisterStreamConsumer", `{"StreamARN":"`+kinesisARNPrefix+`stream/orders","ConsumerName":"reader"}`, "200 ")
	reader := kinesisARNPrefix + "stream/orders/consumer/" + s.consumerID(definition.KindFanOut, "reader")
	s.postToLambda(mappingsPath, `{"FunctionName":"charge:live","EventSourceArn":"`+reader+`","StartingPosition":"LATEST","Enabled":false,
		"TumblingWindowInSeconds":60,"MetricsConfig":{"Metrics":["EventCount"]}}`)
	s.setTagsAndPolicies("111122223333")
}

// noteUsedFields records whether each field below a struct has had a value other than zero.
func noteUsedFields(used map[string]bool, path string, v reflect.Value) {
	if v.Kind() != reflect.Struct {
		used[path] = used[path] || !v.IsZero()
		return
	}
	for i := range v.NumField() {
		noteUsedFields(used, path+"."+v.Type().Field(i).Name, v.Field(i))
	}
}

// expectSameDefinitions does not use definition.Compare, so that it also finds what that overlooks.
func expectSameDefinitions(t *testing.T, source, mirror *mirrorSite) {
	t.Helper()
	copies := mirror.definitions()
	for _, want := range source.definitions().Resources {
		got, _ := copies.Find(want.Kind, want.Name)
		want.Policy = strings.ReplaceAll(want.Policy, want.ID, got.ID)
		want.ID, want.PredatesPromotion = got.ID, got.PredatesPromotion
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v\nwant %+v", want.Title(), got, want)
		}
	}
}

func TestMirrorCopiesEachSetting(t *testing.T) {
	t.Parallel()
	a, b := newSettingsSites(t)
	a.useEachSetting()
	used := map[string]bool{".Active": true, ".Creating": true, ".Failed": true, ".Hidden": true, ".Stream.WarmMiBps": true} // these are not copied

	used[".PredatesPromotion"] = true          // it is no setting
	used[".FormerDenies"] = true               // likewise
	used[".Channel.Destination.KMSKey"] = true // a bucket in a directory rejects it
	for _, r := range a.definitions().Resources {
		noteUsedFields(used, "", reflect.ValueOf(r))
	}
	for field, isUsed := range used {
		if !isUsed {
			t.Errorf("useEachSetting does not set Resource%s, so nothing shows that it is copied", field)
		}
	}
	a.put("orders", "secret", 5)
	a.awaitOutput("stream list", "audit")

	must(t, lacks(b.run(mirrorAllSettings+" --dry-run"), "WOULD COPY", "mapping charge", "encryption"))
	must(t, lacks(b.run("stream list"), "!orders"))
	must(t, lacks(b.run(mirrorAllSettings), "queue jobs", "!audit"))
	expectSameDefinitions(t, a, b)
	must(t, lacks(b.run(mirrorAllSettings), "exists", "!COPIED"))
	b.awaitRecords("orders", 5)
	oldest, err := b.k.GetShardIterator(t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: new("orders"), ShardId: new(shard0), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	must(t, err)
	newCaller(t, b.Endpoint()).expect("GetRecords", fmt.Sprintf(`{"ShardIterator":%q,"Limit":1}`, *oldest.ShardIterator), `"EncryptionType":"KMS"`)

	// Settings change at the second site after a failover, and the failback brings them along.
	for _, line := range []string{
		"mirror promote --all --force --yes --accept-loss unfenced",
		"mapping update charge --clear filter,on-failure,retries --no-bisect --no-partial-failures",
		"mapping resume charge:live",
		"channel update raw --freshness 2h",
		"channel update rows --freshness 2h --no-logging",
		"stream compression orders default",
		"queue create later orders",
	} {
		b.run(line)
	}
	c := newCaller(t, b.Endpoint())
	c.expect("DisableEnhancedMonitoring", `{"StreamName":"orders","ShardLevelMetrics":["IncomingBytes"]}`, "200 ")
	c.expect("UpdateQueue", `{"QueueARN":"`+kinesisARNPrefix+"queue/"+b.consumerID("queue", "jobs")+`",
		"QueueAttributes":{"VisibilityTimeoutSeconds":0,"DeadLetterConfiguration":{"TargetType":"NONE"}}}`, "200 ")
	b.setTagsAndPolicies("444455556666")
	replace := mirrorAllSettings + " --replace --save-diverged " + t.TempDir()
	failBack := func(from, to *mirrorSite) {
		to.run("stream fence orders rejected")
		to.run(replace)
		expectSameDefinitions(t, from, to)
		to.awaitRecords("orders", 5)
	}
	failBack(b, a)
	a.run("mirror promote --all --force --yes --accept-loss unfenced")
	a.run("mapping update charge --batch-size 9")
	failBack(a, b)

	// A protected mirror gets a lower size limit only after an operator has lifted its protection.
	a.run("stream unprotect orders")
	a.run("stream retention orders --max-size 32MiB --yes")
	a.run("stream protect orders")
	b.run(mirrorAllSettings)
	must(t, lacks(b.run("stream retention orders"), "64MiB"))
	b.run("stream unprotect orders")
	b.run("mirror create orders --with-settings --role " + proctest.SourceRole)
	expectSameDefinitions(t, a, b)

	// A failback must not silently bring back what was deleted meanwhile.
	b.run("mirror promote --all --force --yes --accept-loss unfenced")
	b.run("mapping delete charge:live --yes")
	c.expect("DeleteResourcePolicy", `{"ResourceARN":"`+kinesisARNPrefix+`stream/orders"}`, "200 ")
	a.run("stream fence orders rejected")
	a.warnsOf(replace, "keeps mapping charge:live")
	newCaller(t, a.Endpoint()).expect("GetResourcePolicy", `{"ResourceARN":"`+kinesisARNPrefix+`stream/orders"}`, `"Policy":"{}"`)
	proctest.Eventually(t, func() error {
		return lacks(fmt.Sprint(new(a.catchUp("orders")).PromotionWarnings()), "mapping charge:live", "!the policy of the stream")
	})
}

func TestDrillFailsUntilTheSettingsAreCopied(t *testing.T) {
	t.Parallel()
	a, b := newSettingsSites(t)
	a.run("stream create orders --shards 1")
	a.run("stream encryption orders on")
	a.run(`mapping create charge orders --filter {"data":{"status":["paid"]}}`)
	b.run(mirrorAll)
	b.run("mapping create charge orders --standby")
	b.awaitOutput("mirror status orders", "PROBLEM", "!the encryption", "the filters of mapping charge", "--with-settings", "!paid")
	b.fails("mirror promote --all --dry-run")

	for i := range form.Size(0, 100) {
		a.run(fmt.Sprintf("mapping create charge:v%d orders --batch-size %d", i, i+1))
	}
	b.run(strings.TrimPrefix(b.catchUp("orders").Differences[0].Fix, "shardstream "))
	proctest.Eventually(t, func() error {
		out, err := b.try("mirror promote --all --dry-run")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return lacks(out, "!changes")
	})
}

func TestDrillFailsUntilTheStandbyHasTheNewSchema(t *testing.T) {
	t.Parallel()
	a, b := newSettingsSites(t)
	addField := func(s *mirrorSite) {
		const schema = `{"properties":{"campaign":{"type":"string"},"time":{"type":"string","format":"date-time"}}}`
		dir := s.Flags[slices.Index(s.Flags, "--schemas")+1]
		must(t, os.WriteFile(filepath.Join(dir, "web", "click.json"), []byte(schema), 0o600))
	}
	const update, drill = "channel update rows --schema web/click", "mirror promote --all --dry-run"
	a.run("stream create orders --shards 1")
	a.run("channel create rows orders --bucket lake --table web.clicks --schema web/click --partition-column time")
	b.run(mirrorAllSettings)
	b.runUntilItSucceeds(drill)

	addField(a)
	a.run(update)
	b.run(update) // this site still has the old file
	b.fails(mirrorAllSettings, "the schema of channel rows", "web/click.json", update)
	b.awaitOutput("mirror status orders", "PROBLEM", "the schema of channel rows")
	b.fails(drill)

	addField(b)
	b.run(update)
	b.runUntilItSucceeds(drill)
}

func TestSettingsOfASourceWithoutAnInventoryAreUnknown(t *testing.T) {
	t.Parallel()
	m := startMirrorSite(t, startSite(t, "--stream=orders", "--console=off").Endpoint())
	m.fails(mirrorAllSettings, "Cannot determine the source's settings")
	must(t, lacks(m.run("stream list"), "!orders"))
	m.run(mirrorAll)
	m.awaitOutput("mirror status orders", "does not report them")
}
