package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/cmd/internal/connect"
	mirrorsource "shardstream/gateway/delivery/outcall/source"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

const followKeys = `keys:
- {access-key: ADMIN, secret-key: s}
- {access-key: SITE, secret-key: s, streams: [orders, other], leases: [billing],
   actions: [DescribeStreamSummary, ListShards, ListStreams, GetShardIterator, GetRecords, DescribeQueue, "lambda:GetEventSourceMapping", "dynamodb:Scan",
     GetResourcePolicy, ListStreamConsumers]}
- {access-key: WATCHER, secret-key: s, streams: [orders], actions: [DescribeStreamSummary]}
`

func TestStandbysFollowBetweenTwoNodes(t *testing.T) {
	form.LongOnly(t) // it waits for up to two comparisons with the source
	useKey(t, "ADMIN")
	source := startNode(t, append(withKeys(t, followKeys), append(startFunction(t), "--stream=secret:1", "--queues-on-provisioned")...)...)
	there := source.at(t)
	source.fill()
	there("queue create jobs orders --from trim-horizon --visibility 1h", exitOK)
	there("queue receive jobs --ack", exitOK)
	there("queue receive jobs -n 2", exitOK) // they stay unacknowledged, while the queue continues in a child shard
	there("stream split orders 0", exitOK)
	runCLI(t, "a\nb\n", "put", "orders", "--partition-key", "a", "--endpoint", source.endpoint) // into shard 1
	there("mapping create charge orders --paused --from latest", exitOK)
	there("queue receive jobs --ack", exitOK)
	there("queue create unmatched orders", exitOK)

	const inventory = "GET streams/orders/inventory"
	source.expect("SITE", inventory, "", `"name":"charge"`, `"name":"jobs"`, `"leaseTables":["billing"]`,
		`"hidden":["channel","lease table"]`)
	source.expect("WATCHER", inventory, "", `"deliveries":[],"fanOutConsumers":[],"leaseTables":[],"hasPolicy":false`,
		`"hidden":["mapping","queue","channel","fan-out consumer","lease table","policy"]`)
	source.expect("WATCHER", "GET streams/secret/inventory", "", "403")

	roles := filepath.Join(t.TempDir(), "roles.yaml")
	writeFile(t, roles, `roles: [{arn: "arn:aws:iam::000000000000:role/far", access-key: SITE, secret-key: s, region: us-east-1,
  kinesis: {endpoint: "`+source.endpoint+`", streams: [orders, other]}}]`)
	n := startNode(t, append(withKeys(t, followKeys), "--transition-delay=0s", "--delivery-roles", roles)...)
	here, broker := n.at(t), &connect.BrokerFlags{Broker: []string{n.broker}}
	here("mirror create orders --role far --poll 200ms", exitOK)
	here("mirror status orders --wait", exitOK)

	look := func() (*metadata.View, *metadata.Stream) {
		v, err := broker.FetchView(t.Context())
		must(t, err)
		return v.Meta, v.Meta.StreamByName("orders")
	}
	_, mirror := look()
	for _, c := range []*pb.Command{
		{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: mirror.Id, Update: &pb.MirrorUpdate{CoversRole: new(true)}}}},
		{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: mirror.Id, Mapping: &pb.Mapping{
			Id: "m", Version: 1, Standby: true, Settings: &pb.MappingSettings{Function: "charge"},
		}}}},
		{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{Name: metadata.LedgerName("q"), ShardCount: 1, NewQueue: &pb.NewQueue{
			Queue: &pb.Queue{Name: "jobs", StreamId: mirror.Id, Standby: true}, OnProvisioned: true,
		}}}},
	} {
		_, err := broker.Propose(t.Context(), c)
		must(t, err)
	}
	n.until("mirror status orders", `(?s)mapping charge: has the source's.*queue jobs: has the source's.*without a mirror: other`)
	view, mirror := look()
	want := map[string]map[uint32]uint64{"charge": {0: 3, 1: 2}, "jobs": {0: 1, 1: 1}}
	for _, d := range view.Deliveries(mirror) {
		if !maps.Equal(d.Starts, want[d.Name]) {
			t.Errorf("the standby %s begins at %v, want %v", d.Name, d.Starts, want[d.Name])
		}
	}

	here("mirror status orders", exitOK, "lacks +queue unmatched\n +do +shardstream mirror create orders --role .*far --with-settings",
		"lacks +lease table billing\n +do +shardstream mirror update orders --add-leases billing", "unknown: .*channel", "mirror create --all")
	here("mirror list", exitOK, "it lacks the source's queue unmatched, and 1 more", "covers a role that has 1 stream without a mirror, such as other")
	expectCLI(t, "cluster status --consumers --broker "+n.broker, exitFailure, "mirror orders covers a role that has 1 stream without a mirror")

	useKey(t, "WATCHER")
	_, out, _ := runCLI(t, "", "mirror", "status", "orders", "--json", "--endpoint", n.endpoint)
	for _, name := range []string{"charge", "jobs", "unmatched", "billing", "other"} {
		if strings.Contains(out, name) || !strings.Contains(out, `"partial": true`) {
			t.Errorf("a restricted key sees %s, or takes the coverage for complete: %s", name, out)
		}
	}

	// A mirror of this site would get the same positions, before and after a promotion.
	const positions = "[end 2 0]"
	if got := positionsOfMapping(t, n); got != positions {
		t.Errorf("the mirror reports the positions %s, want %s", got, positions)
	}
	_, err := broker.Propose(t.Context(), &pb.Command{Op: &pb.Command_FollowSource{FollowSource: &pb.FollowSource{StreamId: mirror.Id, Promote: true}}})
	must(t, err)
	if got := positionsOfMapping(t, n); got != positions {
		t.Errorf("the promoted stream reports the positions %s, want %s", got, positions)
	}
}

// positionsOfMapping returns how many records the first mapping of the stream orders has finished in each shard.
func positionsOfMapping(t *testing.T, n *devNode) string {
	keys := credentials.NewStaticCredentialsProvider("ADMIN", "s", "")
	orders, err := mirrorsource.NewServer(mirrorsource.Config{URL: n.endpoint, Region: "us-east-1", Keys: keys}).Open("orders")
	must(t, err)
	inventory, err := orders.Inventory(t.Context())
	must(t, err)
	var finished []any
	for _, p := range inventory.Deliveries[0].Positions {
		number, err := stream.ParseSequence(p.After)
		must(t, err)
		if number.Counter == stream.MaxCounter {
			finished = append(finished, "end")
		} else {
			finished = append(finished, number.Counter)
		}
	}
	return fmt.Sprint(finished)
}
