package readers

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// create runs `COMMAND create` for the reader, and returns its output.
func (r *reader) create(command string, flags ...string) string {
	if r.w.standby {
		flags = append(flags, "--standby")
	}
	return r.w.home.MustUse(slices.Concat([]string{command, "create", r.name, r.stream, "--from", r.w.fromFlag()}, flags)...)
}

func startMapping(r *reader) {
	r.serveFunction()
	r.createMapping(streamARN(r.stream))
}

func startFanOutMapping(r *reader) {
	r.serveFunction()
	r.createMapping(proctest.RegisterConsumer(r.w.t, r.w.home.Client(), r.stream, r.name))
}

func (r *reader) serveFunction() {
	r.w.functions.HandleFunc("/"+r.name+"/", func(w http.ResponseWriter, request *http.Request) {
		var event struct {
			Records []struct{ Kinesis struct{ Data []byte } }
		}
		if err := json.NewDecoder(request.Body).Decode(&event); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		for _, record := range event.Records {
			r.handle(record.Kinesis.Data)
		}
	})
}

// startForwarding plays the destination's PutRecords itself, so that an event can hold it like a function.
func startForwarding(r *reader) {
	r.w.functions.HandleFunc("/"+r.name+"/", func(w http.ResponseWriter, request *http.Request) {
		var put struct{ Records []struct{ Data []byte } }
		if err := json.NewDecoder(request.Body).Decode(&put); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		var stored []object
		for _, record := range put.Records {
			r.handle(record.Data)
			stored = append(stored, object{"ShardId": firstShard, "SequenceNumber": "1"})
		}
		_ = json.NewEncoder(w).Encode(object{"FailedRecordCount": 0, "Records": stored}) // the gateway retries
	})
	r.createMapping(streamARN(r.stream))
}

// createMapping uses Lambda's API, because the command takes no consumer as a source.
func (r *reader) createMapping(source string) {
	request := object{"FunctionName": r.name, "EventSourceArn": source, "BatchSize": 1, "StartingPosition": "TRIM_HORIZON"}
	if !r.w.from.IsZero() {
		request["StartingPosition"] = "AT_TIMESTAMP"
		request["StartingPositionTimestamp"] = float64(r.w.from.UnixMilli()) / 1000
	}
	header := http.Header{}
	if r.w.standby {
		header.Set("Shardstream-Standby", "true")
	}
	var created struct{ UUID string }
	must(r.w.t, r.w.home.API().Send(r.w.t.Context(), "lambda", http.MethodPost, "/2015-03-31/event-source-mappings", header, request, &created))
	r.listedAt, r.listedAs = r.w.home, created.UUID
}

// startChannel reads the lines of each new object in the channel's bucket.
func startChannel(r *reader) {
	r.listedAt, r.listedAs = r.w.home, r.name
	r.create("channel", "--bucket", r.name, "--role", deliveryRole, "--freshness", "1s", "--key-template", "data/part")
	seen := make(map[string]bool)
	r.repeat(pollPause/4, func(context.Context) error {
		paths, _ := filepath.Glob(filepath.Join(r.w.dir, r.name, "data", "part*")) // the pattern is valid
		for _, path := range paths {
			if seen[path] {
				continue
			}
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			seen[path] = true
			for line := range bytes.Lines(content) {
				r.add(bytes.TrimSuffix(line, []byte("\n")))
			}
		}
		return nil
	})
}

// startMirror creates a mirror at the other site, and reads it there.
func startMirror(r *reader) {
	r.listedAt, r.listedAs = r.w.other, r.name
	r.w.other.MustUse("mirror", "create", r.name, "--source", r.stream, "--role", r.name, "--poll", "200ms", "--from", r.w.fromFlag())
	copies := history.NewConsumer(r.w.other.Client(), r.name)
	r.repeat(pollPause, func(ctx context.Context) error {
		if len(copies.Known) == 0 {
			if err := copies.Begin(ctx, &types.ShardFilter{Type: types.ShardFilterTypeAtTrimHorizon}); err != nil {
				return fmt.Errorf("listing the mirror's shards: %w", err)
			}
		}
		for {
			idle, err := copies.Round(ctx)
			for _, record := range copies.Reads {
				r.add([]byte(record.Value))
			}
			copies.Reads = nil
			if idle || err != nil || ctx.Err() != nil {
				return err
			}
		}
	})
}
