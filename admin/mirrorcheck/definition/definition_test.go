package definition

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// excluded lists the fields of the metadata that definitions deliberately omit, by reason.
var excluded = map[string]string{
	"the copier follows it": `Stream.mode Stream.max_record_kib Stream.auto_distribution`,
	"a standby starts at its counterpart's position": `MappingSettings.starting_position MappingSettings.starting_ms
		Queue.position Queue.position_ms Queue.horizon_ms`,
	"each site has its own": `Stream.id Stream.name Stream.mirror Stream.fenced_ms Mapping.id MappingSettings.region Channel.id
		Stream.consumers_stopped_ms Stream.fenced_with_all ChannelTable.schema_version Queue.stream_id DataKey.wrapped DataKey.stream_name
		DataKey.cluster_id Stream.restore`,
	"it links a queue or the lease store to its ledger": `Stream.queue Stream.ledgers Stream.lease_store`,
	"it is state, and no setting": `Stream.status Stream.created_ms Stream.next_shard_number Stream.transition_after_ms Stream.reshard
		Stream.next_consumer_ms Stream.mode_changes_ms Stream.count_changes_ms Stream.encryption_starts_ms Stream.encryption_stops_ms
		Stream.demand_peaks Stream.expired_before_ms Stream.auto_ended_ms Stream.deletion Stream.forgotten_ms Stream.trimmed_before_ms
		Stream.last_trim DataKey.created_ms DataKey.retired_ms
		Consumer.created_ms Consumer.status Consumer.transition_after_ms
		Mapping.version Mapping.transition Mapping.transition_after_ms Mapping.modified_ms Mapping.starts Mapping.standby
		Mapping.generation Mapping.activated_ms Mapping.followed
		Queue.starts Queue.standby Queue.generation Queue.activated_ms Queue.followed
		Channel.status Channel.reason Channel.created_ms Channel.transition_after_ms Channel.cursors Channel.rounds Channel.round
		Channel.totals Channel.delivered_ms Channel.last_object Channel.error Channel.mark Channel.expired_ms Channel.dead_letter_ms
		Channel.standby Channel.generation Channel.activated_ms Channel.unread_shards Channel.followed
		Channel.next_table Channel.unknown_names Channel.unknown_ms Channel.redelivery Channel.decodes`,
}

func isExcluded(field string) bool {
	for _, fields := range excluded {
		if slices.Contains(strings.Fields(fields), field) {
			return true
		}
	}
	return false
}

// site has a stream with each kind of consumer.
type site struct{ stream, ledger *pb.Stream }

func newSite(id string, createdS int64) site {
	toBucket := &pb.ChannelSettings{Logging: true, DeadLetterPrefix: "errors/bucket-" + id, Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}}
	table := &pb.ChannelTable{SchemaArn: "arn", PartitionColumn: "at", Schema: `{"properties":{"at":{"type":"string","format":"date-time"}}}`}
	toTable := &pb.ChannelSettings{Logging: true, Destination: &pb.ChannelSettings_Table{Table: table}}
	return site{
		stream: &pb.Stream{
			Id: 1, Name: "orders", Ledgers: []uint64{2}, DataKey: 1, DataKeys: []*pb.DataKey{{Id: 1, KeyId: "alias/k"}},
			Consumers: []*pb.Consumer{{Name: "reader", CreatedMs: createdS * 1000}},
			Mappings:  []*pb.Mapping{{Id: "mapping-" + id, Settings: &pb.MappingSettings{Function: "f", Consumer: fmt.Sprint("reader:", createdS)}}},
			Channels:  []*pb.Channel{{Id: "bucket-" + id, Name: "raw", Settings: toBucket}, {Id: "table-" + id, Name: "rows", Settings: toTable}},
		},
		ledger: &pb.Stream{Id: 2, Name: metadata.LedgerName("queue-" + id), Queue: &pb.Queue{Name: "jobs", StreamId: 1}},
	}
}

func (s site) definitions() Set {
	view := new(metadata.View).Apply([]*pb.MetadataEvent{{Streams: []*pb.Stream{proto.CloneOf(s.stream), proto.CloneOf(s.ledger)}}})
	return Of(view, view.Stream(1))
}

// TestEachFieldIsComparedOrExcluded changes each field of the metadata in turn. TestMirrorCopiesEachSetting in test/e2e
// checks that each field of a definition is also copied.
func TestEachFieldIsComparedOrExcluded(t *testing.T) {
	s := newSite("a", 1)
	differs := func(source, local Set) bool {
		return slices.ContainsFunc(Compare(source, local), func(p Pair) bool { return p.Missing || len(p.Differences) > 0 })
	}
	var visit func(protoreflect.Message)
	visit = func(m protoreflect.Message) {
		for i := range m.Descriptor().Fields().Len() {
			f := m.Descriptor().Fields().Get(i)
			name := fmt.Sprint(m.Descriptor().Name(), ".", f.Name())
			switch {
			case isExcluded(name):
			case (name == "ChannelSettings.objects" || name == "ChannelSettings.table") && !m.Has(f): // the other channel has it
			case f.Message() != nil && f.IsList() && m.Has(f):
				for j := range m.Get(f).List().Len() {
					visit(m.Get(f).List().Get(j).Message())
				}
			case f.Message() != nil && !f.IsList() && !f.IsMap():
				visit(m.Mutable(f).Message())
			default:
				before, wasSet, value := s.definitions(), m.Has(f), m.Get(f)
				change(m, f)
				if after := s.definitions(); !differs(before, after) && !differs(after, before) {
					t.Errorf("a mirror ignores %s: add it to its definition, compare it, copy it and raise Version, or list it in excluded", name)
				}
				m.Clear(f)
				if wasSet {
					m.Set(f, value)
				}
			}
		}
	}
	visit(s.stream.ProtoReflect())
	visit(s.ledger.Queue.ProtoReflect())
}

func change(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch {
	case f.IsMap():
		entries := m.Mutable(f).Map()
		entries.Set(another(f.MapKey().Default()).MapKey(), entries.NewValue())
	case f.IsList():
		list := m.Mutable(f).List()
		list.Append(another(list.NewElement()))
	default:
		m.Set(f, another(m.Get(f)))
	}
}

func another(value protoreflect.Value) protoreflect.Value {
	switch v := value.Interface().(type) {
	case bool:
		return protoreflect.ValueOf(!v)
	case string:
		return protoreflect.ValueOf("other")
	case int32:
		return protoreflect.ValueOf(v + 1)
	case uint32:
		return protoreflect.ValueOf(v + 1)
	case int64:
		return protoreflect.ValueOf(v + 1)
	case uint64:
		return protoreflect.ValueOf(v + 1)
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(v + 1)
	}
	return value
}

func TestCompare(t *testing.T) {
	const policy = `{"Resource": ["arn:aws:kinesis:%s:0:stream/orders/consumer/reader:%d", "arn:aws:kinesis:*:0:queue/queue-%s"]}`
	atSource := fmt.Sprintf(policy, "us-east-1", 1, "a")
	for name, c := range map[string]struct {
		edit func(source, local *pb.Stream)
		want []Difference
	}{
		"only ids differ": {edit: func(_, _ *pb.Stream) {}},
		"equivalent filters": {edit: func(source, local *pb.Stream) {
			source.Mappings[0].Settings.Filters = []string{`{"a": [1], "b": [2]}`, `{}`}
			local.Mappings[0].Settings.Filters = []string{`{}`, `{"b":[2],"a":[1]}`}
		}},
		"an active consumer": {edit: func(_, local *pb.Stream) { local.Mirror, local.Mappings[0].Settings.Bisect = &pb.Mirror{}, true }},
		"an additional tag":  {edit: func(_, local *pb.Stream) { local.Tags = map[string]string{"site": "b"} }},
		"a policy with local ids": {edit: func(source, local *pb.Stream) {
			source.Policy, local.Policy = atSource, fmt.Sprintf(policy, "eu-west-1", 2, "b")
		}},
		"a policy with the source's ids": {
			func(source, local *pb.Stream) { source.Policy, local.Policy = atSource, atSource }, []Difference{{Policy, critical}},
		},
		"a grant for another name": {
			func(source, local *pb.Stream) {
				source.Policy, local.Name = `{"Statement":{"Effect":"Allow"}}`, "trial"
			}, []Difference{{Policy, manual}},
		},
		"a Deny for another name": {edit: func(source, local *pb.Stream) { source.Policy, local.Name = `{"Statement":{"Effect":"Deny"}}`, "trial" }},
		"a stricter mirror": {
			func(source, local *pb.Stream) {
				source.DataKey, local.Protected, local.Policy = 0, true, `{"Statement":{"Effect":"Allow"}}`
			},
			[]Difference{{"encryption key", kept}, {Protection, kept}, {Policy, kept}},
		},
		"a Deny that the source lacks": {
			func(_, local *pb.Stream) {
				local.Mirror, local.Policy = &pb.Mirror{HasReplaced: true}, `{"Statement":{"Effect":"Deny"}}`
			}, []Difference{{AdditionalDenies, manual}},
		},
		"an exempt mirror": {edit: func(source, local *pb.Stream) {
			source.Policy, local.DataKey = atSource, 0
			local.Mirror, local.Tags = &pb.Mirror{Id: "m"}, map[string]string{}
			metadata.TagAccepted.Set(local.Tags, "m", metadata.LossPlaintext+" "+metadata.LossPolicies)
		}},
		"a lower size limit":  {func(_, local *pb.Stream) { local.MaxBytes = 1 }, []Difference{{SizeLimit, critical}}},
		"a higher size limit": {func(source, _ *pb.Stream) { source.MaxBytes = 1 }, []Difference{{SizeLimit, minor}}},
		"a protected mirror with a higher size limit": {
			func(source, local *pb.Stream) { source.MaxBytes, source.Protected, local.Protected = 1, true, true }, []Difference{{SizeLimit, kept}},
		},
		"a protected mirror with a lower size limit": {
			func(source, local *pb.Stream) { local.MaxBytes, source.Protected, local.Protected = 1, true, true }, []Difference{{SizeLimit, critical}},
		},
		"equivalent statements": {edit: statements(
			`[{"Sid":"a","Action":["x","y"]},{"Principal":{"AWS":"1"}}]`, `[{"Principal":{"AWS":["1"]}},{"Sid":"b","Action":["y","x"]}]`)},
		"another principal":      {statements(`{"Principal":"1"}`, `{"Principal":["1","2"]}`), []Difference{{Policy, critical}}},
		"another IP range":       {conditions("IpAddress", "aws:SourceIp", "10.1.0.0/16", "10.2.0.0/16"), []Difference{{PolicyRanges, minor}}},
		"another condition":      {conditions("Bool", "aws:SecureTransport", "true", "false"), []Difference{{Policy, critical}}},
		"no failure destination": {onFailure("arn:aws:s3:::a", ""), []Difference{{FailureDestination, critical}}},
		"another failure bucket": {onFailure("arn:aws:s3:::a", "arn:aws:s3:::b"), []Difference{{FailureDestination, kept}}},
		"a removed destination":  {onFailure("", "arn:aws:s3:::b"), []Difference{{FailureDestination, minor}}},
		"an unchecked destination": {
			func(_, local *pb.Stream) { local.Channels[0].Status = pb.ChannelStatus_CHANNEL_STATUS_CREATING }, []Difference{{"CREATING status", critical}},
		},
		"plain text": {func(_, local *pb.Stream) { local.DataKey = 0 }, []Difference{{Encryption, critical}}},
	} {
		source, local := newSite("a", 1), newSite("b", 2)
		c.edit(source.stream, local.stream)
		var got []Difference
		for _, p := range Compare(source.definitions(), local.definitions()) {
			got = append(got, p.Differences...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestCopyKeepsTheMirrorsDenies(t *testing.T) {
	const allow, shared, own = `{"Effect":"Allow"}`, `{"Effect":"Deny","Principal":"1"}`, `{"Effect":"Deny","Principal":"2"}`
	site := func(statements string) Set {
		return Set{Resources: []Resource{{Kind: KindStream, Policy: `{"Statement":[` + statements + `]}`}}}
	}
	for hasReplaced, class := range map[bool]Class{false: kept, true: manual} {
		source, local := site(allow+","+shared), site(shared+","+own+`,{"Effect":"Allow","Principal":"3"}`)
		local.HasReplaced = hasReplaced
		p := Compare(source, local)[0]
		if want := []Difference{{AdditionalDenies, class}, {Policy, critical}}; !slices.Equal(p.Differences, want) {
			t.Errorf("got %v, want %v", p.Differences, want)
		}
		if want := site(allow + "," + shared + "," + own).Resources[0].Policy; canonicalPolicy(p.Source.Policy) != canonicalPolicy(want) {
			t.Errorf("a copy sets %s, want %s", p.Source.Policy, want)
		}
		local.Resources[0].Policy = p.Source.Policy
		if left := Compare(source, local)[0].Copyable(); len(left) > 0 {
			t.Errorf("a second copy changes %v", left)
		}
	}
}

func TestMayWidenAccess(t *testing.T) {
	const allow, deny = `{"Statement":{"Effect":"Allow"}}`, `{"Statement":{"Effect":"Deny"}}`
	for change, want := range map[[2]string]bool{
		{"", allow}: true, {deny, ""}: true, {allow, ""}: false, {"", deny}: false, {allow, allow}: false, {deny, deny}: false,
	} {
		if got := MayWidenAccess(change[0], change[1]); got != want {
			t.Errorf("%q: got %v", change, got)
		}
	}
}

func statements(atSource, atMirror string) func(source, local *pb.Stream) {
	return func(source, local *pb.Stream) {
		source.Policy, local.Policy = `{"Statement":`+atSource+`}`, `{"Statement":`+atMirror+`}`
	}
}

func conditions(operator, key, atSource, atMirror string) func(source, local *pb.Stream) {
	const format = `{"Condition":{%q:{%q:%q}}}`
	return statements(fmt.Sprintf(format, operator, key, atSource), fmt.Sprintf(format, operator, key, atMirror))
}

func onFailure(atSource, atMirror string) func(source, local *pb.Stream) {
	return func(source, local *pb.Stream) {
		source.Mappings[0].Settings.OnFailure, local.Mappings[0].Settings.OnFailure = atSource, atMirror
	}
}

func TestCompareExtra(t *testing.T) {
	for _, c := range []struct {
		effect     string
		incomplete []string
		want       []Difference
	}{
		{"Allow", nil, []Difference{{Policy, kept}}},
		{"Allow", []string{KindFanOut}, nil},
		{"Deny", nil, nil},
	} {
		consumer := Resource{Kind: KindFanOut, Name: "partner", Policy: `{"Statement":{"Effect":"` + c.effect + `"}}`}
		var got []Difference
		for _, p := range CompareExtra(Set{}, Set{Resources: []Resource{consumer}}, c.incomplete) {
			got = append(got, p.Differences...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
