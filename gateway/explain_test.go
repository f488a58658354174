package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// freezable refuses all commands while it is frozen, so that an allowed call changes nothing.
type freezable struct {
	*fakeBroker
	frozen atomic.Bool
}

func (f *freezable) Propose(ctx context.Context, in *pb.ProposeRequest, _ ...grpc.CallOption) (*pb.ProposeResponse, error) {
	if f.frozen.Load() {
		return &pb.ProposeResponse{Result: refusal(stream.Invalid)}, nil
	}
	return f.fakeBroker.Propose(ctx, in)
}

// newExplainEnv returns a frozen denyEnv with a mapping. The functions f and g have roles of the same names.
func newExplainEnv(t *testing.T) *denyEnv {
	const role = "\n  - {arn: '" + roleARNs + "%[1]s', functions: [{name: %[1]s, url: 'http://127.0.0.1:1'}]}"
	roles, err := deliveryroles.Parse(t.Context(), []byte("roles:"+fmt.Sprintf(role, "f")+fmt.Sprintf(role, "g")), "")
	must(t, err)
	cluster := new(freezable)
	d := newDenyEnv(t, func(c *Config, f *fakeBroker) {
		cluster.fakeBroker, c.Cluster, c.Logger = f, cluster, slog.New(slog.DiscardHandler)
		f.sessionKeys, f.destinations = [][]byte{[]byte("key")}, func() *deliveryroles.Set { return roles }
	})
	d.addMapping()
	d.broker.editStream(d.id, func(s *pb.Stream) {
		s.Channels[0].Settings.Destination = &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}
	})
	cluster.frozen.Store(true)
	return d
}

func (d *denyEnv) useFile(text string) {
	d.t.Helper()
	set, err := credentials.Parse([]byte(text))
	if err != nil {
		d.t.Fatalf("%v in\n%s", err, text)
	}
	d.keys.Store(set)
}

func (e *env) explain(who, stream string) (x permission.Explanation) {
	e.t.Helper()
	if a := e.visit("GET streams/"+stream+"/access?who="+who, ""); a.status != 200 || json.Unmarshal(a.raw, &x) != nil {
		e.t.Fatalf("%d %s", a.status, a.raw)
	}
	return x
}

// passes makes the real call of a right, and reports whether the caller's rights let it pass. function names the
// function or the role for operations that take one. An update of a mapping to f is a pause instead.
func (d *denyEnv) passes(key signing, r permission.Right, function string) bool {
	arn := arnPrefix + r.Resource
	if strings.Contains(arn, "/consumer/") {
		arn = consumerOne
	}
	service, op, _ := strings.Cut(r.Action, ":")
	if service == "lambda" {
		body := strings.NewReplacer(ordersARN, arn, `"f"`, `"`+function+`"`).Replace(lambdaCalls[op][1])
		if op == "UpdateEventSourceMapping" && function == "g" {
			body = `{"FunctionName":"g"}`
		}
		a := d.forService(service, key).visit(lambdaCalls[op][0], body)
		return a.status != 403 && a.status != 404 && (op != "ListEventSourceMappings" || strings.Contains(string(a.raw), mappingID))
	}
	in := m{"StreamARN": ordersARN, "ResourceARN": arn, "ConsumerARN": arn, "QueueARN": arn, "ChannelARN": arn, "Limit": 0}
	switch kinesis.Op(op) {
	case kinesis.ListQueues, kinesis.ListChannels:
		return strings.Contains(string(d.using(key).call(op, m{}).raw), r.Resource)
	case kinesis.CreateStream:
		in = m{"StreamName": "orders", "ShardCount": 1}
	case kinesis.SplitShard, kinesis.MergeShards, kinesis.UpdateShardCount:
		in = m{
			"StreamName": "orders", "ShardToSplit": shard0, "NewStartingHashKey": "9", "ShardToMerge": shard0,
			"AdjacentShardToMerge": shard0, "TargetShardCount": 2, "ScalingType": "UNIFORM_SCALING",
		}
	case kinesis.CreateQueue:
		in = queueOn("orders")
		in["QueueName"] = "new"
	case kinesis.CreateChannel:
		bucket := m{"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": testAccount, "CompressionType": "NONE"}
		in = m{
			"ChannelName": "new", "ServiceExecutionRoleARN": roleARNs + function,
			"S3DestinationConfiguration": m{"StorageConfiguration": bucket},
			"StreamConfigurationList":    []m{{"StreamARN": arn, "RecordConfiguration": m{"RecordFormatType": "JSON"}}},
		}
	}
	return d.using(key).call(op, in).body["__type"] != kinesis.CodeAccessDenied
}

// rightsMaker generates the rights of the key DAN and of the role writer.
type rightsMaker struct{ *rand.Rand }

func (g rightsMaker) pick(all ...string) string { return all[g.IntN(len(all))] }

func (g rightsMaker) file() string {
	actions := func() string {
		return g.pick(`["*"]`, `["kinesis:*"]`, `[Get*, Put*]`, `[Create*, Delete*, "lambda:*"]`, `["*Queue*", List*, GetRecords]`)
	}
	lists := g.pick("", "", ", roles: [f]", `, roles: ["*"]`, ", actions: []", ", actions: "+actions(), ", actions: "+actions()) +
		g.pick("", "", ", streams: [ord*]", ", streams: [other]", `, streams: ["arn:aws:kinesis:*:*:queue/*", "`+consumerOne+`"]`)
	if g.IntN(5) == 0 {
		lists = ", streams: {orders: " + actions() + ", other: " + actions() + "}"
	}
	lists += g.pick("", "", "", ", tenant: owner", ", tenant: neighbour")
	return "keys:\n- {access-key: ADMIN, secret-key: s}\n" +
		"- {access-key: DAN, secret-key: s" + g.pick("", "", `, user: "arn:aws:iam::222222222222:user/DAN"`) + lists + "}\n" +
		"identities: [{role: writer, keys: [ADMIN]" + lists + "}]\n" +
		"tenants: [{name: owner, streams: [orders], quotas: {shards: 9}}, {name: neighbour, streams: [other], quotas: {shards: 9}}]"
}

// policy returns statements. At the time turn, those with a condition on the time turn against the caller.
func (g rightsMaker) policy(turn time.Time) (all []string) {
	for range g.IntN(3) {
		effect, test := "Allow", "DateLessThan"
		if g.IntN(5) < 2 {
			effect, test = "Deny", "DateGreaterThan"
		}
		all = append(all, fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":%q},%q:%q,%q:%q%s}`, effect,
			g.pick("*", "*", testAccount, "222222222222", "arn:aws:iam::"+testAccount+":user/DAN", roleARNs+"writer",
				"arn:aws:sts::"+testAccount+":assumed-role/writer/pod-2"),
			g.pick("Action", "Action", "Action", "NotAction"),
			g.pick("*", "*", "kinesis:GetRecords", "kinesis:Put*", "lambda:*", "kinesis:Associate*", "kinesis:*Policy"),
			g.pick("Resource", "Resource", "Resource", "NotResource"), g.pick("*", "*", ordersARN, consumerOne, mappingARN),
			g.pick("", "", `,"Condition":{"StringEquals":{"aws:username":"DAN"}}`,
				fmt.Sprintf(`,"Condition":{%q:{"aws:CurrentTime":%q}}`, test, turn.Format(time.RFC3339)))))
	}
	return all
}

// TestExplainAgreesWithCalls makes each call at two times, and with two sessions and two roles where those count.
// The answer must be "depends" exactly if the results differ.
func TestExplainAgreesWithCalls(t *testing.T) {
	form.Slow(t)
	const seed = 1
	d, g, seen := newExplainEnv(t), rightsMaker{rand.New(rand.NewPCG(seed, 0))}, make(map[string]int)
	several := regexp.MustCompile("Create|Delete|Split|UpdateEvent")
	for i := range form.Size(300, 1000) {
		file, policies := g.file(), make(map[string][]string)
		d.useFile(file)
		for _, name := range []string{"orders", "one", d.ledger} {
			policies[name] = g.policy(d.clock.now().Add(2 * time.Second))
			d.setPolicy(name, policies[name]...)
		}
		who, keys := "DAN", []signing{danKey}
		if g.IntN(3) == 0 {
			admin := signing{access: "ADMIN", secret: "s"}
			who = "role/writer"
			keys = []signing{d.sts(admin, "AssumeRole").key(), d.sts(admin, "AssumeRole", "RoleSessionName", "pod-2").key()}
		}
		all := d.explain(who, "orders").Rights
		// The second call is one of those that need several rights.
		compound := slices.DeleteFunc(slices.Clone(all), func(r permission.Right) bool { return !several.MatchString(r.Action) })
		rights := [2]permission.Right{all[i%len(all)], compound[i%len(compound)]}
		var got [2]string
		for range 2 {
			for j, r := range rights {
				for _, key := range keys {
					for _, function := range []string{"f", "g"} {
						result := map[bool]string{true: permission.Allowed, false: permission.Denied}[d.passes(key, r, function)]
						if got[j] != "" && got[j] != result {
							result = permission.Depends
						}
						if got[j] = result; !strings.Contains(r.Action, "Mapping") && !strings.Contains(r.Action, "Channel") {
							break
						}
					}
				}
			}
			d.clock.advance(4 * time.Second)
		}
		for j, r := range rights {
			if seen[r.Answer]++; r.Answer != got[j] || r.Reason == "" {
				t.Errorf("seed %d, case %d: the calls of %s are %s, but it has %+v\n%s\n%s", seed, i, who, got[j], r, file, policies)
			}
		}
	}
	if t.Log(seen); min(seen[permission.Allowed], seen[permission.Denied], seen[permission.Depends]) < form.Size(5, 20) {
		t.Error("the cases are one-sided")
	}
}

func TestExplainNamesWhatDecides(t *testing.T) {
	d := newExplainEnv(t)
	d.useFile(`keys:
  - {access-key: ADMIN, secret-key: s}
  - access-key: DAN
    secret-key: s
    actions: [Put*, Get*, SubscribeToShard]
    streams: [orders]
  - {access-key: OLD, secret-key: hidden, session-token: hidden, expires: 2020-01-01}`)
	d.setPolicy("orders", statement("Allow", "DAN", on("ListShards", "*")), statement("Deny", "DAN", on("GetRecords", "*")),
		statement("Deny", "DAN", on("PutRecords", "*")+`,"Condition":{"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`),
		statement("Allow", "DAN", on("DescribeStream", "*")+`,"Condition":{"Bool":{"aws:SecureTransport":true}}`))
	got := fmt.Sprint(d.explain("DAN", "orders"), d.explain("OLD", "none"))
	for _, want := range []string{
		"PutRecord {allowed line 6: streams of DAN has orders", "SplitShard {denied line 5: actions of DAN has no entry",
		"ListShards {allowed statement 1 of the policy of stream/orders",
		"SubscribeToShard {denied statement 2 of the policy of stream/orders d",
		"PutRecords {depends statement 3", "DescribeStream {depends statement 4", "PutResourcePolicy {denied line 5: DAN must name",
		"channel/c delivers records", mappingID + " delivers records", "the key expired at 2020", "The stream does not exist",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("missing %q in %s", want, got)
		}
	}
	if got += string(d.expectStatus(404, "GET streams/orders/access?who=hidden", "").raw); strings.Contains(got, "hidden") {
		t.Errorf("an answer has a secret: %s", got)
	}
	d.expectStatus(400, "GET streams/a%2Fb/access?who=DAN", "")

	dan := d.as("DAN")
	for _, who := range []string{"ADMIN", "UNKNOWN", "role/writer"} {
		dan.expectStatus(403, "GET streams/orders/access?who="+who, "")
	}
	if own, none := dan.explain("DAN", "orders"), dan.explain("DAN", "none"); len(own.Rights) != len(none.Rights) ||
		len(own.Notes)+len(none.Notes) > 0 {
		t.Errorf("a key learns what it may not describe: %v, %v", own, none)
	}
	for _, r := range newEnv(t).explain("ANY", "s").Rights {
		if r.Answer != permission.Allowed {
			t.Errorf("without authentication: %+v", r)
		}
	}
}
