package readers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/usage"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/datadir"
	"shardstream/test/harness/history"
	"shardstream/test/harness/pack"
	"shardstream/test/harness/proctest"
)

var events = []struct {
	name   string
	happen func(*world)
}{
	{"recovery", recovery},
	{"quota", quota},
	{"failover", failover},
	{"reshard", reshard},
	{"disabled-key", disabledKey},
	{"deny", deny},
	{"rollback", rollback},
	{"idle-rollback", idleRollback},
	{"restore", restore},
	{"slow-archive", slowArchive},
	{"promotion", promotion},
	{"trim", trim},
	{"deleted-range", deletedRange},
	{"deny-of-connections", denyOfConnections},
	{"large-batch", largeBatch},
	{"kpl-resend", kplResend},
	{"kpl-in-mirror", kplInMirror},
	{"gzip", gzipRecords},
	{"several-values", severalValues},
	{"gzip-bomb", gzipBomb},
	{"listing", consumersList},
}

// These groups of kinds share exceptions.
var (
	mappings = []string{mapping, fanOutMapping, forwarding}
	// handlers get their next record only when they have finished the previous one.
	handlers = append([]string{application, queue}, mappings...)
	// fromStart have no position, and read the stream anew at each step.
	fromStart = []string{tailNoFollow, search, backup}
	// checkpointed continue after a sequence number that they keep outside the cluster.
	checkpointed = []string{application, subscription, tail}
	// verbatim get each record as it is stored, as on AWS.
	verbatim = []string{application, subscription, queue, mapping, mirror, backup}
)

// consumersList requires that each reader which the cluster knows is in `consumers list`.
func consumersList(w *world) {
	w.begin()
	w.verify(func(r *reader) error {
		if r.listedAt == nil {
			return nil
		}
		if out := r.listedAt.MustUse("consumers", "list", "--json"); !strings.Contains(out, fmt.Sprintf(`"name": %q`, r.listedAs)) {
			return fmt.Errorf("consumers list lacks it: %s", out)
		}
		return nil
	})
}

func disabledKey(w *world) {
	w.startNode()
	w.createStream()
	w.home.MustUse("stream", "encryption", orders, "on", "--key-id", masterKey)
	w.attach()
	setState := func(state string, want problem) {
		_, err := w.home.Run(w.t.Context(), "keyring", "state", w.readersKeyring, masterKey, state)
		must(w.t, err)
		proctest.Eventually(w.t, func() error {
			client := (&reader{name: operatorKey, w: w}).site().Client()
			if _, err := history.ReadAll(w.t.Context(), client, orders); problemOf(err) != want {
				return fmt.Errorf("with the key %s, a read returns %v", state, err)
			}
			return nil
		})
	}
	interrupt(w, keyUnusable, func() { setState("disabled", keyUnusable) }, func() { setState("enabled", "") })
}

func deny(w *world) {
	w.begin()
	principals := []string{iamARN("role/" + deliveryRole)}
	for _, k := range kinds {
		principals = append(principals, iamARN("user/"+k.name))
	}
	// A Deny of GetRecords covers every way to read.
	block := func() { w.setPolicy(denial(object{"AWS": principals}, "kinesis:GetRecords", nil)) }
	unblock := func() { w.setPolicy(denial(object{"AWS": iamARN("role/unrelated")}, "kinesis:*", nil)) }
	interrupt(w, denied, block, unblock)
}

// interrupt blocks the readers while the gateway has more records in its caches, and then lets them continue.
func interrupt(w *world, cause problem, block, unblock func()) {
	release := w.holdHandlers()
	w.put("b c d")
	w.await(gets("a b c d"), except("is still busy with b", gets("a b").behind(3), handlers...))

	block()
	<-time.After(2 * time.Second) // the handlers outlast the second in which a gateway must notice the change
	w.put("e")
	release()
	w.giveUpAfter = time.Second
	w.expect(gets("a b c d").reports(cause),
		except("had got no further", gets("a b").reports(cause), handlers...),
		except("has no earlier records", gets("").reports(cause), tailNoFollow, search),
		except("copies the stored bytes from the brokers", gets("a b c d e"), backup))

	unblock()
	w.giveUpAfter = proctest.MaxWait
	w.expect(gets("a b c d e"))
}

func denyOfConnections(w *world) {
	w.begin()
	w.setPolicy(
		denial("*", "kinesis:GetRecords", object{"Bool": object{"aws:SecureTransport": "false"}}),
		denial("*", "kinesis:GetRecords", object{"NotIpAddress": object{"aws:SourceIp": "192.0.2.0/24"}}))
	w.put("b")
	w.expect(gets("a").reports(denied),
		except("has no earlier records", gets("").reports(denied), tailNoFollow, search),
		except("makes no connection to a gateway", gets("a b"), append([]string{channel, backup}, mappings...)...))
}

// denial returns a Deny statement. condition may be nil.
func denial(principal any, action string, condition object) object {
	statement := object{"Effect": "Deny", "Principal": principal, "Action": action, "Resource": streamARN(orders)}
	if condition != nil {
		statement["Condition"] = condition
	}
	return statement
}

func (w *world) setPolicy(statements ...object) {
	policy, err := json.Marshal(object{"Version": "2012-10-17", "Statement": statements})
	must(w.t, err)
	request := &kinesis.PutResourcePolicyInput{ResourceARN: new(streamARN(orders)), Policy: new(string(policy))}
	_, err = w.home.Client().PutResourcePolicy(w.t.Context(), request)
	must(w.t, err)
	w.syncGateway()
}

// rollback returns the node to a snapshot of its disk. The records d, e and f then take the offsets of b and c.
func rollback(w *world) {
	w.begin()
	snapshot := w.takeSnapshot()
	w.put("b c")
	w.await(gets("a b c"))
	_, err := w.backUp()
	must(w.t, err)

	w.withoutReaders(func() {
		w.returnTo(snapshot)
		w.put("d e f")
	})
	expectReusedOffsets(w, except("finds objects in its bucket that its cluster has forgotten", gets("a b c d e f").reports(warning), channel))
}

// idleRollback is a rollback that no records follow. The mirror now has the only copy of b and c, so its operator must know.
func idleRollback(w *world) {
	w.only = []string{mirror}
	w.begin()
	snapshot := w.takeSnapshot()
	w.put("b c")
	w.await(gets("a b c"))
	w.withoutReaders(func() { w.returnTo(snapshot) })
	w.expect(gets("a b c").reports(broken))
}

// takeSnapshot copies the node's disk, and returns the path of the copy.
func (w *world) takeSnapshot() string {
	node := w.home.Gateway
	snapshot := node.Dir + "-snapshot"
	w.withoutReaders(func() {
		node.Stop(w.t, syscall.SIGTERM)
		must(w.t, datadir.Copy(node.Dir, snapshot))
		node.StartAndWait(w.t)
	})
	return snapshot
}

func (w *world) returnTo(snapshot string) {
	node := w.home.Gateway
	node.Kill(w.t)
	must(w.t, datadir.Replace(node.Dir, snapshot))
	node.StartAndWait(w.t)
}

// recovery loses both in-sync copies of the shard, and continues with a third copy that lacks b and c.
func recovery(w *world) {
	w.startBrokers(5) // the metadata must keep its quorum
	w.createStream()
	w.attach()
	shard := w.awaitInSync(3)
	behind := w.home.Named(shard.InSync[slices.IndexFunc(shard.InSync, func(name string) bool { return name != shard.Leader })])
	behind.Stop(w.t, syscall.SIGTERM)
	w.repeats = true // the lease store may lose checkpoints too
	w.put("b c")
	w.await(gets("a b c"))

	var lost []*cluster.Node
	for _, name := range w.awaitInSync(2).InSync {
		lost = append(lost, w.home.Named(name))
	}
	for _, n := range lost {
		n.Kill(w.t)
		n.Wipe(w.t)
	}
	outlastSequenceNumbers()
	cluster.Serve(w.t, append(lost, behind)...)
	must(w.t, w.poll(cluster.CommandPause, func(ctx context.Context) error {
		// The commands also fail if they have recovered the shard, and another one must still wait.
		var plan struct{ AcceptLoss int }
		out, _ := w.home.Operate(ctx, "cluster", "recover", "--json")
		err := json.Unmarshal([]byte(out), &plan)
		_, recoverErr := w.home.Operate(ctx, "cluster", "recover", "--accept-loss", fmt.Sprint(plan.AcceptLoss))
		shards, describeErr := w.home.Shards(ctx, orders)
		if describeErr != nil || shards[0].Leader != behind.Name {
			return fmt.Errorf("not recovered: %+v: %w", shards, errors.Join(err, recoverErr, describeErr))
		}
		return nil
	}))
	w.put("d e f")
	w.unhealthy = true // the new disks become voters only later
	expectReusedOffsets(w)
}

// outlastSequenceNumbers lets an outage last as long as it must for sequence numbers to tell their ages apart.
func outlastSequenceNumbers() {
	for range 3 {
		proctest.NextSecond()
	}
}

func expectReusedOffsets(w *world, more ...exception) {
	w.expect(gets("a b c d e f"), append(more,
		except("must not see its sequence numbers decrease, so an operator must rewind it", gets("a b c").reports(refused), checkpointed...),
		except("is refused too, and the cluster sees its lost checkpoint", gets("a b c").reports(refused, stalled), application),
		except("must not mix two histories", gets("a b c").reports(broken), mirror),
		except("reads what the stream has now", gets("a d e f"), fromStart...))...)
}

// awaitInSync waits until the stream's shard has a number of in-sync replicas, and returns the shard.
func (w *world) awaitInSync(replicas int) (shard cluster.Shard) {
	proctest.Eventually(w.t, func() error {
		shards, err := w.home.Shards(w.t.Context(), orders)
		if err != nil {
			return err
		}
		if shard = shards[0]; len(shard.InSync) != replicas {
			return fmt.Errorf("in sync: %v", shard.InSync)
		}
		return nil
	})
	return shard
}

func failover(w *world) {
	w.startBrokers(3)
	w.createStream()
	w.attach()
	w.home.Named(w.awaitInSync(3).Leader).Kill(w.t)
	w.repeats = true
	w.unhealthy = true
	w.put("b")
	w.expect(gets("a b"))
}

// restore replaces the node with its newest backup, which has all records. So each position is still valid.
func restore(w *world) {
	w.begin()
	node := w.home.Gateway
	w.withoutReaders(func() {
		name, err := w.backUp()
		must(w.t, err)
		node.Kill(w.t)
		node.Wipe(w.t)
		must(w.t, w.restore(name, node))
		node.StartAndWait(w.t)
		if out, err := w.home.Operate(w.t.Context(), "cluster", "resume-deliveries", "--yes"); err != nil {
			w.t.Error(out, err)
		}
	})
	w.put("b")
	w.expect(gets("a b"))
}

// promotion attaches the readers to a mirror of a stream of the other site.
func promotion(w *world) {
	w.startNode()
	proctest.CreateStream(w.t, w.other.Client(), orders, 1)
	proctest.Put(w.t, w.other.Client(), orders, types.PutRecordsRequestEntry{PartitionKey: new("key"), Data: []byte(w.record("a"))})
	w.home.MustUse("mirror", "create", orders, "--role", proctest.SourceRole, "--poll", "200ms")
	w.standby = true
	w.startReaders()
	w.await(gets("a"), except("is a standby", gets("").behind(1), append([]string{queue, channel}, mappings...)...))

	w.home.MustUse("mirror", "promote", orders, "--force", "--yes", "--accept-loss", "unfenced")
	w.put("b")
	w.expect(gets("a b"))
}

func trim(w *world) {
	w.begin()
	w.withoutReaders(func() {
		w.put("b c")
		w.trimNow()
		w.put("d")
	})
	w.expect(gets("a d").reports(expired),
		except("keeps no totals, so its loss ends when its checkpoint has passed the gap", gets("a d"), application),
		except("stops, so that a script notices", gets("a").reports(expired), tail),
		except("was asked only for what the stream has now", gets("d"), fromStart...))
}

// deletedRange starts the readers at a time whose first records are gone.
func deletedRange(w *world) {
	w.startNode()
	w.createStream()
	w.from = proctest.NextSecond()
	w.put("a")
	w.trimNow()
	w.put("b")
	w.startReaders()
	w.expect(gets("b"),
		except("must not pass off a part of the range as the whole", gets("b").reports(expired), search, consoleTail),
		except("refuses such a range before it prints anything", gets("").reports(expired), tail, tailNoFollow))
}

// trimNow deletes all records that the stream has.
func (w *world) trimNow() {
	w.home.MustUse("stream", "trim", orders, "--yes", "--before", proctest.NextSecond().Format(time.RFC3339))
}

func reshard(w *world) {
	w.begin()
	proctest.Eventually(w.t, func() error { // the cluster must have measured the application once
		_, err := w.home.Gateway.Metric(w.t.Context(), `shardstream_consumer_lag_records{consumer="application",kind="kcl",stream="orders"}`)
		return err
	})
	release := w.holdHandlers()
	w.scale(2)
	w.put("b")
	// The application's leases now have no sequence number, which would name its stream.
	w.await(gets("a b"), except("is still busy with b", gets("a b").behind(1), handlers...))
	release()

	w.scale(4)
	w.put("c")
	w.scale(2)
	w.put("d")
	w.expect(gets("a b c d"))

	w.verify(func(r *reader) error {
		if r.name != tailNoFollow {
			return nil
		}
		before := w.listings()
		w.home.MustUse("tail", orders, "--no-follow")
		if calls := w.listings() - before; calls > 2 {
			return fmt.Errorf("it calls ListShards %v times, although the end of each shard names its children", calls)
		}
		return nil
	})
}

func (w *world) scale(shards int32) {
	_, err := w.home.Client().UpdateShardCount(w.t.Context(), &kinesis.UpdateShardCountInput{
		StreamName: new(orders), TargetShardCount: &shards, ScalingType: types.ScalingTypeUniformScaling,
	})
	must(w.t, err)
	proctest.AwaitShards(w.t, w.home.Client(), orders, shards)
}

// listings returns the number of ListShards calls at the gateway that no reader uses.
func (w *world) listings() float64 {
	calls, err := w.home.Gateway.Metric(w.t.Context(), `shardstream_gateway_requests_total{code="ok",operation="ListShards"}`)
	must(w.t, err)
	return calls
}

// slowArchive lets a download take several times as long as a broker lets a read wait. That is no failure.
func slowArchive(w *world) {
	store := &slowStore{objects: make(map[string][]byte)}
	server := httptest.NewServer(store)
	w.t.Cleanup(server.Close)
	w.home.Env = proctest.ClientEnv("archive", "s") // the store accepts any key
	w.startNode("--archive", "s3://archive/orders", "--archive-endpoint", server.URL, "--archive-after", "1s")
	w.createStream()
	w.attach()
	w.withoutReaders(func() {
		w.putData(w.paddedRecord("b", 2000))
		w.scale(2) // a closed shard is archived at once
		w.put("c")
		proctest.Eventually(w.t, func() error {
			var described struct{ ShardList []struct{ Start int } }
			if err := w.home.Ask(w.t.Context(), &described, "stream", "describe", orders); err != nil {
				return err
			}
			if described.ShardList[0].Start < 2 {
				return errors.New("the records are still on the disk")
			}
			return nil
		})
	})

	var troubled listing
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		troubled = w.watchTroubles(4 * time.Second) // the fault's duration
		store.fast.Store(true)
	})
	w.expect(gets("a b c"))
	watching.Wait()
	if !store.slowed.Load() {
		w.t.Error("no reader has waited for the archive")
	}
	w.verify(func(r *reader) error {
		// The mirror may still report that its source was down.
		if entry, ok := troubled[r]; ok && r.name != mirror {
			return fmt.Errorf("while the archive was slow, it reported %v", entry.Troubles)
		}
		return nil
	})
}

// quota checks that each reader's reads count for its tenant, and then uses up each tenant's quota.
func quota(w *world) {
	const size = 10_000
	w.ownStreams = true
	w.startNode()
	w.createStream()
	w.putData(w.paddedRecord("a", size))
	w.startReaders()
	w.expect(gets("a"))
	w.verify(func(r *reader) error {
		if r.name == backup { // it reads from the brokers, which know no tenants
			return nil
		}
		return w.awaitUsage(r.name, size)
	})

	w.setReadQuota(1)
	for _, r := range w.readers {
		// Each call uses up an allowance for hours, and may then fail. The console's API has its own.
		_, _ = history.ReadAll(w.t.Context(), r.site().Client(), r.stream)
		_ = r.site().API().Console(w.t.Context(), http.MethodPost, "streams/"+r.stream+"/search", object{}, nil)
	}
	w.put("b")
	w.interruptAfter = 2 * time.Second
	w.expect(gets("a").reports(throttled),
		except("slows down without an error", gets("").reports(waiting), tailNoFollow, search),
		except("slows down without an error, and its lag counts what the broker has sent", gets("a").behind(anyLag), subscription),
		except("expects its source to throttle at times, and fails only after half a minute", gets("a").mayReport(failing), mirror),
		except("is exempt from the quota", gets("a b"), channel),
		except("reads from the brokers, which know no tenants", gets("a b"), backup))

	w.setReadQuota(1 << 30)
	w.interruptAfter = proctest.MaxWait
	w.expect(gets("a b"))
}

// setReadQuota returns when the readers' gateway limits each tenant to a rate.
func (w *world) setReadQuota(bytesPerSecond int) {
	w.writeCredentials(fmt.Sprint("read-bytes-per-second: ", bytesPerSecond))
	proctest.Eventually(w.t, func() error {
		limit, err := w.gateway.Metric(w.t.Context(), `shardstream_gateway_quota_limit{quota="read-bytes-per-second",tenant="`+search+`"}`)
		if err == nil && limit != float64(bytesPerSecond) {
			return fmt.Errorf("the quota is still %v", limit)
		}
		return err
	})
}

// awaitUsage waits until `usage` shows that a tenant has read at least this many bytes.
func (w *world) awaitUsage(tenant string, bytes uint64) error {
	return w.poll(cluster.CommandPause, func(ctx context.Context) error {
		var report usage.Report
		if err := w.gatewayAPI().Console(ctx, http.MethodGet, "usage", nil, &report); err != nil {
			return err
		}
		if !slices.ContainsFunc(report.Tenants, func(row usage.Row) bool { return row.Tenant == tenant && row.ReadBytes >= bytes }) {
			return fmt.Errorf("the usage lacks its reads: %+v", report.Tenants)
		}
		return nil
	})
}

// largeBatch puts one batch that is several times as large as what most readers ask for.
func largeBatch(w *world) {
	w.begin()
	const names = "b c d e f"
	var data []string
	for name := range strings.FieldsSeq(names) {
		data = append(data, w.paddedRecord(name, 1_000_000))
	}
	w.putData(data...)
	w.expect(gets("a " + names))
}

// kplResend puts two aggregates with user records of both shards. The KPL sends such an aggregate's records again, because the
// KCL drops it. Other libraries never do.
func kplResend(w *world) {
	const lowKey, highKey = "low", "high" // their hashes are in the lower and the upper half
	w.begin()
	w.scale(2)
	put := func(name, outerKey, hashKey string, pairs ...string) {
		data := w.named(name, pack.Aggregate(pairs...))
		proctest.Put(w.t, w.home.Client(), orders, types.PutRecordsRequestEntry{PartitionKey: &outerKey, ExplicitHashKey: &hashKey, Data: []byte(data)})
	}
	b, c := lowKey+"="+w.record("b"), highKey+"="+w.record("c")
	put("kpl(b,c)", "a", "0", b, c)
	put("kpl(b)", "a", "0", b)
	put("kpl(c)", "a", middleHash, c)
	put("other(d,e)", highKey, middleHash, highKey+"="+w.record("d"), lowKey+"="+w.record("e"))
	w.unordered = true
	w.expect(gets("a b c d e"),
		except("leaves aggregates to its client", gets("a kpl(b,c) kpl(b) kpl(c) other(d,e)"), verbatim...))
}

// kplInMirror attaches the readers to a mirror. Its source has an aggregate that the KPL has resent, and one that a tool has
// copied without its explicit hash key.
func kplInMirror(w *world) {
	w.only = []string{tail, tailNoFollow, search, channel, forwarding}
	w.startNode()
	proctest.CreateStream(w.t, w.other.Client(), orders, 2)
	low := func(name string) string { return pack.LowKey + "=" + w.record(name) }
	high := func(name string) string { return pack.HighKey + "=" + w.record(name) }
	put := func(hashKey *string, pairs ...string) {
		data := []byte(pack.Aggregate(pairs...))
		proctest.Put(w.t, w.other.Client(), orders, types.PutRecordsRequestEntry{PartitionKey: new(pack.KPLKey), ExplicitHashKey: hashKey, Data: data})
	}
	put(new("0"), low("a"), high("b"))
	put(new("0"), low("a"))
	put(new(middleHash), high("b"))
	put(nil, low("c"), high("d"))
	w.home.MustUse("mirror", "create", orders, "--role", proctest.SourceRole, "--poll", "200ms")
	w.standby = true
	w.unordered = true
	w.startReaders()
	w.await(gets("a b c d"), except("is a standby", gets("").behind(anyLag), channel, forwarding))

	w.home.MustUse("mirror", "promote", orders, "--force", "--yes", "--accept-loss", "unfenced")
	w.expect(gets("a b c d"))
}

func gzipRecords(w *world) {
	w.begin()
	w.putData(
		w.named("gzip(b)", pack.Gzip(w.record("b"))),
		w.named("kpl(gzip(c))", pack.Aggregate("key="+w.named("gzip(c)", pack.Gzip(w.record("c"))))))
	w.expect(gets("a b c"),
		except("leaves the data to its client", gets("a gzip(b) kpl(gzip(c))"), verbatim...),
		except("only deaggregates", gets("a gzip(b) gzip(c)"), fanOutMapping, forwarding))
}

func severalValues(w *world) {
	w.begin()
	w.putData(
		w.named("lines(b,c)", w.record("b")+"\n"+w.record("c")+"\n"),
		w.named("values(d,e)", w.record("d")+w.record("e")))
	w.expect(gets("a b c d e"),
		except("leaves the data to its client", gets("a lines(b,c) values(d,e)"), verbatim...),
		except("only deaggregates", gets("a lines(b,c) values(d,e)"), fanOutMapping, forwarding))
}

// gzipBomb puts a valid JSON value that decompresses to more than any reader's limit.
func gzipBomb(w *world) {
	w.begin()
	spaces := pack.Gzip(strings.Repeat(" ", 1<<20))
	w.putData(w.named("bomb", pack.Gzip(w.record("b"))+strings.Repeat(spaces, 256)))
	w.expect(gets("a").reports(undecoded),
		except("makes a dead letter", gets("a").reports(discarded), channel),
		except("does not decompress", gets("a bomb"), append([]string{fanOutMapping, forwarding}, verbatim...)...))
	w.put("c")
	w.await(gets("a c"),
		except("keeps showing the record", gets("a c").reports(undecoded), consoleTail),
		except("has made a dead letter", gets("a c").reports(discarded), channel),
		except("does not decompress", gets("a bomb c"), append([]string{fanOutMapping, forwarding}, verbatim...)...))
}
