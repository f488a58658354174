package mappings

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/leases"
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// found is a mapping as one view of the metadata shows it.
type found struct {
	view   *metadata.View
	source *metadata.Stream
	*pb.Mapping
}

// find returns a mapping from up-to-date metadata. Those of other keys' streams do not exist for the caller.
func (c call) find(id string) (found, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return found{}, failure
	}
	v, mapping := m.Mapping(id)
	if mapping == nil {
		return found{}, errNoMapping
	}
	c.AuditResources("event-source-mapping", []string{id})
	query := c.PermissionQuery(c.Op, permission.MappingOf(v, mapping), m)
	if denied := c.Permissions.CheckMapping(query, errNoMapping); denied != nil {
		return found{}, denied
	}
	return found{m, v, mapping}, nil
}

// description is Lambda's EventSourceMappingConfiguration.
type description struct {
	UUID, EventSourceMappingArn, EventSourceArn, FunctionArn string
	State, StateTransitionReason                             string
	LastModified                                             float64
	LastProcessingResult                                     string `json:",omitempty"`
	StartingPosition                                         string
	StartingPositionTimestamp                                *float64 `json:",omitempty"`
	ShardstreamStandby                                       bool     `json:",omitempty"`
	changes

	of found
}

const arnPrefix = "event-source-mapping:"

var transitionNames = map[pb.MappingTransition]string{
	pb.MappingTransition_MAPPING_TRANSITION_CREATING: "Creating", pb.MappingTransition_MAPPING_TRANSITION_ENABLING: "Enabling",
	pb.MappingTransition_MAPPING_TRANSITION_DISABLING: "Disabling", pb.MappingTransition_MAPPING_TRANSITION_UPDATING: "Updating",
	pb.MappingTransition_MAPPING_TRANSITION_DELETING: "Deleting",
}

// describe shows the mapping in a transition, which may be NONE.
func (f found) describe(t pb.MappingTransition) *description {
	s, account := f.Settings, f.view.Cluster.AccountId
	state := "Disabled"
	if f.Enabled {
		state = "Enabled"
	}
	d := &description{
		UUID: f.Id, EventSourceMappingArn: address.MappingARN(s.Region, account, f.Id),
		EventSourceArn: pump.SourceARN(f.source, s, account), FunctionArn: pump.FunctionARN(s, account),
		State: cmp.Or(transitionNames[t], state), StateTransitionReason: "User action", LastModified: float64(f.ModifiedMs) / 1000,
		StartingPosition: s.StartingPosition, ShardstreamStandby: f.Standby, changes: changesOf(s), of: f,
	}
	if s.StartingPosition == kinesis.ShardIteratorTypeAtTimestamp {
		d.StartingPositionTimestamp = new(float64(s.StartingMs) / 1000)
	}
	return d
}

// describeNow is like describe, but shows the mapping's last transition only while that lasts.
func (c call) describeNow(f found) *description {
	if metadata.IsDeletingMapping(f.Mapping) || c.Clock.NowMs() < f.TransitionAfterMs {
		return f.describe(f.Transition)
	}
	return f.describe(pb.MappingTransition_MAPPING_TRANSITION_NONE)
}

// resultsTimeout limits the wait for the lease store and the shards' leaders. Without the store, answers lack LastProcessingResult.
const resultsTimeout = 2 * time.Second

// withResults sets the LastProcessingResult of mappings from one view of the metadata.
func (c call) withResults(all ...*description) []*description {
	ctx, cancel := context.WithTimeout(c.Context(), resultsTimeout)
	defer cancel()
	var m *metadata.View
	var some []lag.StreamMapping
	for _, d := range all {
		m = d.of.view
		some = append(some, lag.StreamMapping{Stream: d.of.source, Mapping: d.of.Mapping})
	}
	cluster := lag.Cluster{Meta: m, Data: func(_ context.Context, node string) (pb.DataClient, error) { return c.Leaders.Broker(m, node) }}
	for i, result := range cluster.LastResults(ctx, leases.OwnStore(c.Service), some) {
		all[i].LastProcessingResult = result
	}
	return all
}

func get(c call) (any, *kinesis.Error) {
	f, failure := c.find(c.target)
	if failure != nil {
		return nil, failure
	}
	return c.withResults(c.describeNow(f))[0], nil
}

// Behaviour: ListEventSourceMappings returns up to 100 mappings, sorted by UUID. A FunctionName without a
// qualifier matches all qualifiers. An access key with a list of streams sees only their mappings.
// A Deny of the action in a stream's policy hides that stream's mappings.

const maxListed = 100

func list(c call) (any, *kinesis.Error) {
	query, _ := url.ParseQuery(c.Query) // on error, query still has the valid parameters
	limit := int64(maxListed)
	var vs violations
	if query.Has("MaxItems") {
		limit, _ = strconv.ParseInt(query.Get("MaxItems"), 10, 64)
		vs.within(&limit, "maxItems", 1, 10_000)
	}
	if failure := vs.failure(); failure != nil {
		return nil, failure
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	source := sourceARN().FindStringSubmatch(query.Get("EventSourceArn"))
	function := functionName().FindStringSubmatch(query.Get("FunctionName"))
	var all []found
	for v, mapping := range m.Mappings {
		s := mapping.Settings
		ofSource := query.Get("EventSourceArn") == ""
		if source != nil {
			account, streamName, consumer := source[2], source[3], source[4]
			ofSource = account == m.Cluster.AccountId && streamName == v.Name && consumer == s.Consumer
		}
		ofFunction := query.Get("FunctionName") == ""
		if function != nil {
			name, qualifier := function[2], function[3]
			ofFunction = name == s.Function && (qualifier == "" || qualifier == s.Qualifier)
		}
		if ofSource && ofFunction && mapping.Id > query.Get("Marker") && c.Allows(c.Op, permission.MappingOf(v, mapping), m) {
			all = append(all, found{m, v, mapping})
		}
	}
	slices.SortFunc(all, func(a, b found) int { return cmp.Compare(a.Id, b.Id) })
	out := struct {
		EventSourceMappings []*description
		NextMarker          string `json:",omitempty"`
	}{EventSourceMappings: []*description{}}
	limit = min(limit, maxListed)
	if len(all) > int(limit) {
		all, out.NextMarker = all[:limit], all[limit-1].Id
	}
	for _, f := range all {
		out.EventSourceMappings = append(out.EventSourceMappings, c.describeNow(f))
	}
	c.withResults(out.EventSourceMappings...)
	return out, nil
}
