package mappings

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"uuid"

	"google.golang.org/protobuf/proto"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/records"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/internal/lazy"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// maxCheckpoints leaves a third of the lease store's limit for a table to later reshards.
const maxCheckpoints = 40_000

var (
	errNoFunction = invalid("Function does not exist. An operator names functions with --function, or in the file of --delivery-roles.")
	errChanging   = &kinesis.Error{Status: http.StatusBadRequest, Code: codeInUse, Message: "Cannot update the event source mapping because it is in use."}

	// sourceARN matches the ARN of a stream or a consumer. Its groups are region, account, stream and consumer.
	sourceARN = lazy.Regexp(`^arn:aws[-a-z]*:kinesis:([-a-z0-9]{1,32}):(\d{12}):stream/([\w.-]{1,128})(?:/consumer/([\w.-]{1,128}:[1-9]\d{0,17}))?$`)
)

// Behaviour: CreateEventSourceMapping fixes the starting position before it answers. So it needs the
// shards' leaders, and fails while a shard is offline.

func create(c call) (any, *kinesis.Error) {
	in, failure := decode[createInput](c.Body)
	if failure != nil {
		return nil, failure
	}
	s, failure := in.settings(c.Clock.LatestMs())
	if failure != nil {
		return nil, failure
	}
	if failure := records.AwaitTime(c.Call, s.StartingMs); failure != nil {
		return nil, failure
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	account := m.Cluster.AccountId
	source := sourceARN().FindStringSubmatch(in.EventSourceArn)
	addr := address.Stream{Name: source[3], Account: source[2]}
	denied := c.authorizeSource(m, addr, s.Consumer, permission.AnyID)
	malformed := in.apply(s, account)
	if failure := cmp.Or(denied, malformed, c.checkTargets(m, addr.Name, s)); failure != nil {
		return nil, failure
	}
	v, _ := addr.Find(m)
	_, consumer, _ := address.ParseConsumer(in.EventSourceArn)
	hasStream := v != nil && !metadata.IsDeleted(v.Stream)
	if !hasStream || (consumer != nil && v.Consumer(consumer) == nil) {
		return nil, invalid("Stream not found: %s", in.EventSourceArn)
	}
	if failure := cmp.Or(c.checkStandby(m, v), c.Quotas.CheckMappings(c.Op, m, v.Name)); failure != nil {
		return nil, failure
	}
	// A mapping whose source is a fan-out consumer deaggregates KPL records. That is stored instead of derived from the source,
	// because the function of such a mapping that release 1.0.0 has created expects whole aggregates.
	s.Unpacks = s.Consumer != ""
	made := found{m, v, &pb.Mapping{Id: uuid.New().String(), Enabled: in.Enabled == nil || *in.Enabled, Tags: in.Tags, Settings: s}}
	made.Standby = c.WantsStandby()
	if made.Starts, failure = locateStarts(c, made); failure != nil {
		return nil, failure
	}
	if failure := checkRoom(m, v, made.Mapping); failure != nil {
		return nil, failure
	}
	if err := leases.OwnStore(c.Service).Create(c.Context()); err != nil {
		return nil, &kinesis.Error{Status: http.StatusServiceUnavailable, Message: "The table for checkpoints can't be created: " + err.Error()}
	}
	c.AuditResources("event-source-mapping", []string{made.Id})
	answer, failure := c.transit(made, pb.MappingTransition_MAPPING_TRANSITION_CREATING)
	if failure == nil {
		c.WarnOfDoubleProcessing(v, metadata.KindMapping, made.Id)
	}
	return answer, failure
}

// settings checks the input without the metadata, and returns the settings that Update can't change, and the defaults.
func (in *createInput) settings(latestMs int64) (*pb.MappingSettings, *kinesis.Error) {
	vs := in.violations()
	if in.StartingPosition != nil {
		vs.oneOf(*in.StartingPosition, "startingPosition", kinesis.ShardIteratorTypeLatest, kinesis.ShardIteratorTypeAtTimestamp, kinesis.ShardIteratorTypeTrimHorizon)
	}
	source, at := sourceARN().FindStringSubmatch(in.EventSourceArn), in.StartingPositionTimestamp
	switch failure := cmp.Or(vs.failure(), checkTags(in.Tags)); {
	case failure != nil:
		return nil, failure
	case in.FunctionName == nil:
		return nil, kinesis.Validation(missing("functionName"))
	case in.EventSourceArn == "":
		return nil, invalid("Unrecognized event source.")
	case source == nil:
		return nil, invalid("Unrecognized event source, must be the ARN of a Kinesis stream or of its consumer.")
	case in.StartingPosition == nil:
		return nil, invalid("%s", missing("startingPosition"))
	case (at != nil) != (*in.StartingPosition == kinesis.ShardIteratorTypeAtTimestamp):
		return nil, invalid("StartingPositionTimestamp goes with the StartingPosition AT_TIMESTAMP, and only with that.")
	case at != nil && (*at < 0 || *at*1000 > float64(latestMs)):
		return nil, invalid("StartingPositionTimestamp must be a time in the past, in seconds since 1970.")
	}
	return &pb.MappingSettings{
		Region: source[1], Consumer: source[4], StartingPosition: *in.StartingPosition, StartingMs: int64(math.Round(operation.Deref(at) * 1000)),
		BatchSize: 100, Lanes: 1, MaxRetries: -1, MaxAgeS: -1,
	}, nil
}

// checkTargets refuses a function or a destination that the operator has not named (E8), or that the caller may not use.
func (c call) checkTargets(m *metadata.View, source string, s *pb.MappingSettings) *kinesis.Error {
	f, account := c.functions.Function(s.Function), m.Cluster.AccountId
	if f == nil {
		return errNoFunction
	}
	if denied := c.PassRole(pump.RoleARN(f.Role, s, account), account); denied != nil {
		return denied
	}
	switch bucket, failures := pump.ParseDestination(s.OnFailure); {
	case f.Forwards && s.TumblingWindowS > 0:
		return invalid("The function %s forwards records, so it has no tumbling windows.", s.Function)
	case s.OnFailure == "":
	case bucket != "":
		if _, err := c.functions.FunctionBucket(s.Function, bucket); err != nil {
			return invalid("The function's role can't write failure records to %s: %v.", s.OnFailure, err)
		}
	case failures == "":
		return invalid("The destination for failures must be the ARN of an S3 bucket, an SQS queue or an SNS topic. A stream of the same name stands in for the last two.")
	case failures == source:
		return invalid("The failure records of a mapping can't go to its own stream.")
	default:
		addr := address.Stream{Name: failures}
		if denied := c.Authorize(kinesis.PutRecord, permission.ResourceRef{Stream: addr}, m); denied != nil {
			return denied
		}
		if v, _ := addr.Find(m); v == nil {
			return invalid("Shardstream puts the failure records for %s into the stream %s. Create that stream first.", s.OnFailure, failures)
		}
	}
	return nil
}

func (c call) checkStandby(m *metadata.View, v *metadata.Stream) *kinesis.Error {
	if obstacle := c.StandbyObstacle(m, v); obstacle != "" {
		return invalid("%s", obstacle)
	}
	return nil
}

// checkRoom refuses another mapping of a stream if the cluster could not keep it or its checkpoints.
func checkRoom(m *metadata.View, v *metadata.Stream, added *pb.Mapping) *kinesis.Error {
	checkpoints := checkpointsOf(v, added)
	for source, mapping := range m.Mappings {
		checkpoints += 1 + checkpointsOf(source, mapping)
	}
	if checkpoints > maxCheckpoints {
		return invalid("All mappings together can read at most %d shards.", maxCheckpoints)
	}
	return nil
}

// checkpointsOf returns how many checkpoints a mapping can have. It stores none for a shard that ends where the mapping starts.
func checkpointsOf(v *metadata.Stream, mapping *pb.Mapping) (count int) {
	for _, sh := range v.Shards {
		if !metadata.EndsAt(sh, metadata.MappingPosition(mapping, nil, sh)) {
			count++
		}
	}
	return count
}

// locateStarts returns a new mapping's first offset in each shard where that offset is above 0.
func locateStarts(c call, f found) (map[uint32]*pb.ChannelCursor, *kinesis.Error) {
	at := kinesis.Timestamp(f.Settings.StartingMs)
	offsets, failure := records.Positions(c.Call, f.view, f.source, f.Settings.StartingPosition, at)
	starts := make(map[uint32]*pb.ChannelCursor)
	for i, sh := range f.source.Shards {
		offset := uint64(offsets[i])
		if sh.State == pb.ShardState_SHARD_STATE_EXPIRED { // the mapping has missed nothing there
			offset = sh.FinalOffset
		}
		if offset > 0 {
			starts[sh.Number] = metadata.PositionIn(sh, offset).Cursor()
		}
	}
	return starts, failure
}

// Behaviour: UpdateEventSourceMapping takes effect at once. It needs the same rights as a creation, unless it
// only disables the mapping. That must work even if the function or the destination is gone.

func update(c call) (any, *kinesis.Error) {
	in, failure := decode[updateInput](c.Body)
	if failure != nil {
		return nil, failure
	}
	if failure := in.violations().failure(); failure != nil {
		return nil, failure
	}
	f, failure := c.find(c.target)
	if failure != nil {
		return nil, failure
	}
	if metadata.IsDeletingMapping(f.Mapping) || c.Clock.NowMs() < f.TransitionAfterMs {
		return nil, errChanging
	}
	old, transition := f.Mapping, pb.MappingTransition_MAPPING_TRANSITION_UPDATING
	f.Mapping = proto.CloneOf(old)
	if failure := in.apply(f.Settings, f.view.Cluster.AccountId); failure != nil {
		return nil, failure
	}
	if in.Enabled != nil && *in.Enabled != old.Enabled {
		f.Enabled = *in.Enabled
		transition = pb.MappingTransition_MAPPING_TRANSITION_DISABLING
		if f.Enabled {
			transition = pb.MappingTransition_MAPPING_TRANSITION_ENABLING
		}
	}
	if f.Enabled || !proto.Equal(f.Settings, old.Settings) {
		denied := c.authorizeSource(f.view, address.Stream{Name: f.source.Name}, f.Settings.Consumer, f.Id)
		if failure := cmp.Or(denied, c.checkTargets(f.view, f.source.Name, f.Settings)); failure != nil {
			return nil, failure
		}
	}
	return c.transit(f, transition)
}

// Behaviour: DeleteEventSourceMapping deletes a mapping in any state. A call that is under way may still finish.

func remove(c call) (any, *kinesis.Error) {
	f, failure := c.find(c.target)
	if failure != nil {
		return nil, failure
	}
	if metadata.IsDeletingMapping(f.Mapping) {
		return f.describe(f.Transition), nil
	}
	f.Mapping = proto.CloneOf(f.Mapping)
	return c.transit(f, pb.MappingTransition_MAPPING_TRANSITION_DELETING)
}

// transit stores a changed copy of a mapping. The answer shows the transition even if that takes no time.
func (c call) transit(f found, t pb.MappingTransition) (any, *kinesis.Error) {
	f.Transition = t
	f.TransitionAfterMs = c.TransitionEnd()
	f.ModifiedMs = c.Clock.NowMs()
	if failure := c.put(f); failure != nil {
		return nil, failure
	}
	return c.withResults(f.describe(t))[0], nil
}

// put stores a changed copy of a mapping, unless another call has changed the mapping since.
func (c call) put(f found) *kinesis.Error {
	next := proto.CloneOf(f.Mapping) // a broker in this process keeps the command's messages
	next.Version++
	r, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_PutMapping{PutMapping: &pb.PutMapping{StreamId: f.source.Id, Mapping: next}}})
	subject := operation.Subject{Name: f.source.Name, Account: f.view.Cluster.AccountId}
	if err != nil {
		return c.Fail(err, subject)
	}
	switch r.Error {
	case pb.ErrorKind_ERROR_KIND_NOT_FOUND:
		return errNoMapping
	case pb.ErrorKind_ERROR_KIND_STALE:
		return errChanging
	case pb.ErrorKind_ERROR_KIND_ALREADY_EXISTS:
		return &kinesis.Error{Status: http.StatusConflict, Code: codeConflict, Message: fmt.Sprintf(
			`The event source arn (" %s ") and function (" %s ") provided mapping already exists. Please update or delete the existing mapping with UUID %s`,
			pump.SourceARN(f.source, f.Settings, subject.Account), f.Settings.Function, r.Detail)}
	case pb.ErrorKind_ERROR_KIND_WRONG_STATE:
		return invalid("The stream %s is %s. Try again when it is ACTIVE.", f.source.Name, operation.StatusName(r.Status))
	case pb.ErrorKind_ERROR_KIND_LIMIT_EXCEEDED:
		return invalid("The stream %s has too many bytes of mappings, settings and tags.", f.source.Name)
	}
	return c.Refused(r, subject)
}

// authorizeSource refuses the call unless the caller may create or change a mapping of a stream, and may read
// what that reads. consumer is NAME:SECONDS, or empty.
func (c call) authorizeSource(m *metadata.View, source address.Stream, consumer, id string) *kinesis.Error {
	c.AuditStream(source.Name)
	query := c.PermissionQuery(c.Op, permission.Mapping(source.Name, consumer, id), m)
	return c.Permissions.CheckMappingAndSource(query, source)
}
