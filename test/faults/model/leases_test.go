package model

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// application is the model of a consumer that keeps its checkpoints as the KCL does.
type application struct {
	table string
	done  set // the records that its checkpoints cover
	// copied means that a mirror copies the table, so the application runs at the source.
	copied bool
}

type members = map[string]any

// leases gives a stream one application, which consumes it and is rewound.
func leases(w *world) {
	w.apps = newTable[application](w)
	apps := w.apps
	has := func(s *stream) bool { return apps[s.name] != nil && !s.deleted && w.readable(s) }

	w.offerOn("start an application", 3, func(s *stream) bool { return apps[s.name] == nil && w.readable(s) }, w.startApplication)
	w.offerOn("consume from checkpoints", 3, has, func(s *stream) {
		if w.consume(s, apps[s.name]); apps[s.name].copied && s.stage == copying {
			w.upstream.consume(s.origin.stream, s.origin.app)
		}
	})
	w.offerOn("rewind an application", 3, func(s *stream) bool { return has(s) && !apps[s.name].copied }, func(s *stream) {
		step := w.rand.IntN(w.step() + 1)
		to := w.began[step].Format(time.RFC3339Nano)
		if w.chance(4) {
			step, to = 0, "trim-horizon"
		} else if w.chance(4) {
			step, to = w.step(), "latest"
		}
		w.note("to step %d", step)
		w.await(func() error {
			_, err := w.operate("consumers", "rewind", apps[s.name].table, "--to", to, "--yes")
			return err
		})
		apps[s.name].done = set{}.with(values(s.filter(func(r record) bool { return r.step < step }))...)
		w.meet("rewinds", s, values(s.records)...)
	})
	w.atEnd(func() {
		for _, s := range w.where(has) {
			w.consume(s, apps[s.name])
		}
	})
	w.guarantee("an application's lag is its number of records after the checkpoints", func() {
		for _, s := range w.where(has) {
			w.awaitLag(s, apps[s.name].table, apps[s.name].done)
		}
	})
}

func (w *world) startApplication(s *stream) {
	app := &application{table: w.newName("app")}
	w.createTable(s, app)
	w.apps[s.name] = app
	w.consume(s, app)
}

func (s *modelSite) createTable(of *stream, app *application) {
	s.w.must(s.CreateLeaseTable(app.table, "leaseKey", of.name))
}

// checkpoints returns the checkpoints in an application's table, by shard.
func (s *modelSite) checkpoints(app *application) map[string]string {
	var table struct {
		Items []struct{ LeaseKey, Checkpoint struct{ S string } }
	}
	s.w.await(func() error { return s.dynamoDB("Scan", &table, members{"TableName": app.table}) })
	checkpoints := map[string]string{}
	for _, item := range table.Items {
		checkpoints[item.LeaseKey.S] = item.Checkpoint.S
	}
	return checkpoints
}

// consume reads each shard from its checkpoint to its end, and stores the new checkpoints. A copied table must refuse them.
func (s *modelSite) consume(of *stream, app *application) {
	w := s.w
	w.meet("leases", of, of.except(app.done)...)
	checkpoints := s.checkpoints(app)
	for _, shard := range proctest.Shards(w.t, s.api, of.name) {
		var read shardRead
		id := *shard.ShardId
		w.await(func() (err error) {
			read, err = s.readAfter(of, id, checkpoints[id])
			return err
		})
		got, next := read.values, read.checkpoint
		if want := values(of.filter(func(r record) bool { return r.ShardID == id && !app.done[r.Value] })); !slices.Equal(got, want) {
			w.failf("after its checkpoint %q in %s, %s gets %v, want %v", checkpoints[id], id, app.table, got, want)
		}
		store := func() error {
			return s.dynamoDB("PutItem", nil, members{"TableName": app.table, "Item": members{
				"leaseKey": members{"S": id}, "checkpoint": members{"S": next}, "leaseCounter": members{"N": "1"}, "checkpointSubSequenceNumber": members{"N": "0"},
			}})
		}
		if app.copied {
			if store() == nil {
				w.failf("%s takes a checkpoint, although a mirror copies it", app.table)
			}
			continue
		}
		if next != checkpoints[id] {
			w.await(store)
		}
		app.done = app.done.with(got...)
	}
}

// The checkpoints that are not sequence numbers.
const trimHorizon, shardEnd = "TRIM_HORIZON", "SHARD_END"

// shardRead is the result of reading a shard to its end.
type shardRead struct {
	values     []string
	checkpoint string // after the values
	children   []types.ChildShard
}

// readAfter reads a shard after a checkpoint.
func (s *modelSite) readAfter(of *stream, shard, checkpoint string) (read shardRead, _ error) {
	from := &kinesis.GetShardIteratorInput{StreamName: &of.name, ShardId: &shard, ShardIteratorType: types.ShardIteratorTypeTrimHorizon}
	switch read.checkpoint = checkpoint; checkpoint {
	case shardEnd:
		return read, nil
	case "", trimHorizon:
		read.checkpoint = trimHorizon
	default:
		from.ShardIteratorType, from.StartingSequenceNumber = types.ShardIteratorTypeAfterSequenceNumber, &checkpoint
	}
	first, err := s.api.GetShardIterator(s.w.t.Context(), from)
	if err != nil {
		return shardRead{}, err
	}
	for iterator := first.ShardIterator; iterator != nil; {
		out, err := s.api.GetRecords(s.w.t.Context(), &kinesis.GetRecordsInput{ShardIterator: iterator})
		if err != nil {
			return shardRead{}, err
		}
		for _, r := range out.Records {
			read.values, read.checkpoint = append(read.values, string(r.Data)), *r.SequenceNumber
		}
		read.children = out.ChildShards
		if iterator = out.NextShardIterator; iterator != nil && len(out.Records) == 0 && *out.MillisBehindLatest == 0 {
			return read, nil
		}
	}
	read.checkpoint = shardEnd
	return read, nil
}

// dynamoDB calls the lease store as admin. answer may be nil.
func (s *modelSite) dynamoDB(operation string, answer any, request members) error {
	header := http.Header{
		"Content-Type": {"application/x-amz-json-1.0"},
		"X-Amz-Target": {"DynamoDB_20120810." + operation},
		"X-Nonce":      {fmt.Sprint(time.Now().UnixNano())}, // an equal write in the same second would count as a replay
	}
	return s.API().Send(s.w.t.Context(), "dynamodb", http.MethodPost, "/", header, request, answer)
}
