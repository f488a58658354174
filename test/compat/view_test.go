package compat

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// describeWithOffsets repeats `stream describe` while a shard lacks its offsets, as it does when its leader changes during the command.
func (s *installation) describeWithOffsets(t *testing.T, stream string) (description any) {
	t.Helper()
	s.await(t, func() error {
		description = s.json(t, "stream", "describe", stream)
		for _, shard := range list(description, "shardList") {
			if len(list(shard, "replicas")) > 0 && shard.(m)["highWatermark"] == nil {
				return fmt.Errorf("a shard of %s has no high watermark: %v", stream, shard)
			}
		}
		return nil
	})
	return description
}

// view returns all that the site shows of the work, by the call or command that shows it.
func (w *work) view(t *testing.T, s *installation) m {
	t.Helper()
	v := m{}
	call := func(target, subject string, in m) {
		v[strings.TrimSpace(target[strings.Index(target, ".")+1:]+" "+subject)] = s.call(t, target, in)
	}
	command := func(args ...string) { v[strings.Join(args, " ")] = s.json(t, args...) }

	call(kinesis+"ListStreams", "", m{})
	call(kinesis+"DescribeAccountSettings", "", m{})
	command("stream", "list")
	for _, stream := range w.streams() {
		v["records of "+stream] = s.records(t, stream)
		sameData(t, "stream "+stream, dataOf(t, list(v, "records of "+stream)), w.written[stream])
		for _, op := range []string{"DescribeStream", "DescribeStreamSummary", "ListShards", "ListTagsForStream"} {
			call(kinesis+op, stream, m{"StreamName": stream})
		}
		call(kinesis+"ListStreamConsumers", stream, m{"StreamARN": arnOf(stream)})
		v["stream describe "+stream] = s.describeWithOffsets(t, stream)
	}
	call(kinesis+"GetResourcePolicy", "orders", m{"ResourceARN": arnOf("orders")})
	call(kinesis+"GetResourcePolicy", "consumer", m{"ResourceARN": w.consumer})
	call(kinesis+"ListTagsForResource", "consumer", m{"ResourceARN": w.consumer})
	call(kinesis+"DescribeStreamConsumer", "", m{"ConsumerARN": w.consumer})
	w.checkRights(t, s)

	if s.undelete {
		command("stream", "list", "--deleted")
	}
	if s.queues {
		call(kinesis+"DescribeQueue", "", m{"QueueARN": w.queue})
		call(kinesis+"ListTagsForResource", "queue", m{"ResourceARN": w.queue})
		command("queue", "describe", "workers")
		command("queue", "describe", "failing")
		var letters []any
		for line := range bytes.Lines(s.run(t, "queue", "dead-letters", "failing", "-n", fmt.Sprint(batch), "--json")) {
			letters = append(letters, decode(t, line))
		}
		sortBy(letters, "data")
		v["queue dead-letters"] = letters
	}
	if s.leases {
		table := m{"TableName": "billing"}
		call(dynamoDB+"DescribeTable", "", table)
		call(dynamoDB+"ListTagsOfResource", "", m{"ResourceArn": text(v, "DescribeTable.Table.TableArn")})
		call(dynamoDB+"Scan", "", table)
		call(dynamoDB+"Scan", "owners", m{"TableName": "billing", "IndexName": "owners"})
		command("consumers", "describe", "billing")
	}
	if s.channels {
		command("channel", "status", "raw")
		sortBy(list(v, "channel status raw.progress.shards"), "shard")
		call(kinesis+"DescribeChannel", "", m{"ChannelARN": text(v, "channel status raw.arn")})
	}
	if s.mappings {
		for range 5 { // the progress is unknown if a broker responds too late, as on a busy machine
			command("mapping", "describe", "charge")
			if described, _ := v["mapping describe charge"].(m); described["lag"] != nil && described["lastResult"] != "" {
				break
			}
		}
	}
	mirror := func(name string) {
		v["records of "+name] = s.records(t, name)
		call(kinesis+"DescribeStream", name, m{"StreamName": name})
		command("mirror", "status", name)
	}
	if s.mirrors {
		mirror("copy")
	}
	if s.trims {
		command("stream", "retention", "trimmed")
	}
	if s.mirrorTrims {
		mirror("recent")
		command("stream", "retention", "recent")
		v["stream describe recent"] = s.describeWithOffsets(t, "recent")
	}
	if s.failback {
		mirror("replaced")
		call(kinesis+"ListTagsForStream", "replaced", m{"StreamName": "replaced"})
		s.checkFence(t)
	}
	return v
}

func sortBy(objects []any, member string) {
	slices.SortFunc(objects, func(a, b any) int { return strings.Compare(text(a, member), text(b, member)) })
}

// checkRights checks that the site enforces the policies, the protection and the tenant's quota.
func (w *work) checkRights(t *testing.T, s *installation) {
	t.Helper()
	want := func(want, key, op string, in m) {
		t.Helper()
		if answer, code := s.try(t, key, kinesis+op, in); code != want {
			t.Errorf("%s with the key %s and %v: %v, want %s", op, key, in, answer, want)
		}
	}
	const denied = "AccessDeniedException"
	want(denied, outcast, "GetShardIterator", iterator("orders", shardID(0)))
	want("ok", outcast, "GetShardIterator", iterator("jobs", shardID(0)))
	want("ok", guest, "GetShardIterator", iterator("orders", shardID(0)))
	want(denied, guest, "GetShardIterator", iterator("jobs", shardID(0)))
	want("ok", guest, "DescribeStreamConsumer", m{"ConsumerARN": w.consumer})
	if s.undelete {
		want("ResourceInUseException", admin, "DeleteStream", m{"StreamName": "orders", "EnforceConsumerDeletion": true})
	}
	if s.tenants {
		want("LimitExceededException", tenant, "CreateStream", m{"StreamName": "again-2", "ShardCount": 1})
	}
}

var (
	// passing matches the paths of a view whose values change with time, with a restart or by the view itself.
	passing = regexp.MustCompile(`\.(leader|epoch|inSync|replicas|archived|oldestSeconds|seconds|estimated|active|workers|renewedMs|unattended|receiptHandle|receiveCount|neededUntil)$` +
		`|shardList\[\d+\]\.start$|^stream .*\.(records|bytes|partial|compressionRatio|blockSavings)$` +
		`|^stream .*\.oldest(Ms|Estimated|IsCopy)$` + // an estimate once the oldest record has left the disk for the archive
		`|^mirror .*\.(gateway|nowMs|lagSeconds|caughtUpMs|error|errorSinceMs|troubles)$` +
		`|^mirror status \w+\.(comparedMs|differences|settingsUnknown)$` + // from the mirror's latest comparison with its source
		`|\.tags\.aws:shardstream:\w+$` + // see isSystemTag
		`|\.backlog\.incomplete$` + // a shard leader may be moving
		`|\.(expiresInSeconds|furthestBehind)$`) // the order of equally old shards depends on when each is measured
	// advice matches the fields that a release may reword. The problem of this queue repeats its troubles with their advice.
	advice = regexp.MustCompile(`\.troubles\[\d+\]\.do$|^queue describe failing\.problem$`)
	// restoreChanges matches what a restore changes. It closes the open shards, places all shards anew, and
	// leaves out the deleted streams. A channel then delivers the closed shards at once, and a mirror breaks.
	restoreChanges = regexp.MustCompile(`^stream list --deleted|^stream .*\.(shards|state|replicationFactor|minInSync)$|\.(recordId|progress)$|^mirror .*\.state$`)
	// restoreExtends matches the arrays to which a restore adds shards.
	restoreExtends = regexp.MustCompile(`\.(Shards|shards|shardList)$`)
)

// isSystemTag reports whether a value is one of the tags that a release shows after a rollback, and that the program under test hides.
func isSystemTag(v any) bool {
	tag, _ := v.(m)
	key, _ := tag["Key"].(string)
	return strings.HasPrefix(key, "aws:shardstream:")
}

// differences returns what a later view lacks of an earlier one. The later view may have more members.
func differences(path string, was, is any, restored bool) (found []string) {
	if passing.MatchString(path) {
		return nil
	}
	switch was := was.(type) {
	case m:
		if is, ok := is.(m); ok {
			for _, name := range slices.Sorted(maps.Keys(was)) {
				if below := strings.TrimPrefix(path+"."+name, "."); !restored || !restoreChanges.MatchString(below) {
					found = append(found, differences(below, was[name], is[name], restored)...)
				}
			}
			return found
		}
	case []any:
		if is, ok := is.([]any); ok {
			was = slices.DeleteFunc(slices.Clone(was), isSystemTag)
			if len(is) < len(was) || len(is) > len(was) && !(restored && restoreExtends.MatchString(path)) {
				return []string{fmt.Sprintf("%s had %d elements, and has %d", path, len(was), len(is))}
			}
			for i := range was {
				found = append(found, differences(fmt.Sprintf("%s[%d]", path, i), was[i], is[i], restored)...)
			}
			return found
		}
	default:
		if reworded, _ := is.(string); was == is || reworded != "" && advice.MatchString(path) {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s was %.200s, and is %.200s", path, fmt.Sprint(was), fmt.Sprint(is))}
}

// shows checks that the site shows all of an earlier view. It checks again after a change of each
// stream, because a change copies the stream's metadata.
func (w *work) shows(t *testing.T, s *installation, earlier m, restored bool) {
	t.Helper()
	compare := func(when string) {
		t.Helper()
		if found := differences("", earlier, w.view(t, s), restored); len(found) > 0 {
			t.Errorf("%s, %d values differ:\n%s", when, len(found), strings.Join(found[:min(len(found), 30)], "\n"))
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	compare("after the start")
	for _, stream := range w.streams() {
		s.change(t, "AddTagsToStream", stream, m{"Tags": m{"passing": "tag"}})
		s.change(t, "RemoveTagsFromStream", stream, m{"TagKeys": []string{"passing"}})
	}
	compare("after a change of each stream")
}
