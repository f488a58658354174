package controller

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// TestOlderVersionsGetNoNewCommands checks what is proposed while some broker runs an
// older version: no command that the broker does not know, and no field that it would
// ignore.
func TestOlderVersionsGetNoNewCommands(t *testing.T) {
	state := func(level uint32) *metadata.State {
		s, _ := metadata.NewState().Apply(1, &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32), AccountId: "0", Limits: &pb.Limits{}}}})
		s, _ = s.Apply(2, registerCommand("a", "disk of a", level))
		return s
	}
	older, newer := state(metadata.FeatureOnDemand-1), state(metadata.FeatureOnDemand)
	for _, c := range []*pb.Command{
		{Op: &pb.Command_RegisterConsumer{}},
		{Op: &pb.Command_DeregisterConsumer{}},
		{Op: &pb.Command_AdvanceConsumers{}},
		{Op: &pb.Command_SetPolicy{}},
		{Op: &pb.Command_UpdateStream{}},
		{Op: &pb.Command_EndUpdate{}},
		{Op: &pb.Command_SetCommitment{}},
		{Op: &pb.Command_NoteDemand{}},
		{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{OnDemand: true}}},
	} {
		if err := older.CheckFeature(c); stream.KindOf(err) != stream.Stale {
			t.Errorf("%T: %v", c.Op, err)
		}
		if err := newer.CheckFeature(c); err != nil {
			t.Errorf("%T: %v", c.Op, err)
		}
	}
	if state(metadata.FeatureQuotas-1).CheckFeature(&pb.Command{Op: &pb.Command_SetQuotas{}}) == nil {
		t.Error("SetQuotas is proposed to an older version")
	}
	if state(metadata.FeatureQueues-1).CheckFeature(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{NewQueue: &pb.NewQueue{}}}}) == nil {
		t.Error("a queue is proposed to an older version")
	}
	if state(metadata.FeatureLeases-1).CheckFeature(&pb.Command{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{LeaseStore: true}}}) == nil {
		t.Error("the lease store is proposed to an older version")
	}
	for _, c := range []*pb.Command{
		{Op: &pb.Command_CreateStream{CreateStream: &pb.CreateStream{AutoDistribution: true}}},
		{Op: &pb.Command_UpdateStream{UpdateStream: &pb.UpdateStream{Change: &pb.UpdateStream_AutoDistribution{}}}},
	} {
		if state(metadata.FeatureQueues-1).CheckFeature(c) == nil {
			t.Errorf("%v is proposed to an older version", c)
		}
	}
	for _, c := range []*pb.Command{
		{Op: &pb.Command_CreateChannel{CreateChannel: &pb.CreateChannel{}}},
		{Op: &pb.Command_ChangeChannel{ChangeChannel: &pb.ChangeChannel{}}},
		{Op: &pb.Command_AddTags{AddTags: &pb.AddTags{ChannelId: "c"}}},
		{Op: &pb.Command_RemoveTags{RemoveTags: &pb.RemoveTags{ChannelId: "c"}}},
	} {
		if state(metadata.FeatureChannels-1).CheckFeature(c) == nil {
			t.Errorf("%v is proposed to an older version", c)
		}
	}
	retention := &pb.SetRetention{Hours: 48, TransitionAfterMs: 5}
	create, reshard := &pb.CreateStream{CreatingLimit: 5, WarmMibps: 5}, &pb.Reshard{DailyLimit: 10}
	for _, c := range []*pb.Command{
		{Op: &pb.Command_SetRetention{SetRetention: retention}},
		{Op: &pb.Command_CreateStream{CreateStream: create}},
		{Op: &pb.Command_Reshard{Reshard: reshard}},
	} {
		if err := older.CheckFeature(c); err != nil {
			t.Errorf("%T: %v", c.Op, err)
		}
		if stampCommand(newer, new(loadCounter), 1, c); retention.TransitionAfterMs+int64(create.CreatingLimit)+int64(reshard.DailyLimit) == 0 {
			t.Errorf("%T lost a field that all brokers know", c.Op)
		}
		stampCommand(older, new(loadCounter), 1, c)
	}
	register := &pb.Command{Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{ExpectedIncarnation: new(uint64)}}}
	if stampCommand(state(metadata.FeatureExpected), new(loadCounter), 1, register); register.GetRegisterBroker().ExpectedIncarnation == nil {
		t.Error("a registration lost a field that all brokers know")
	}
	if stampCommand(newer, new(loadCounter), 1, register); register.GetRegisterBroker().ExpectedIncarnation != nil {
		t.Error("a registration has a field that an older version does not know")
	}
	if retention.Hours != 48 || retention.TransitionAfterMs != 0 || create.CreatingLimit != 0 || create.WarmMibps != 0 || reshard.DailyLimit != 0 {
		t.Errorf("%v, %v, %v", retention, create, reshard)
	}
}

// knownToOlder has the commands that brokers below FeatureOnDemand know, each with the
// highest field number that they know.
var knownToOlder = map[protoreflect.Name]protoreflect.FieldNumber{
	"InitCluster": 4, "RegisterBroker": 3, "CreateStream": 8, "ReplicasCreated": 3, "ActivateStream": 1, "DeleteStream": 3,
	"RemoveStream": 1, "SetRetention": 3, "AddTags": 3, "RemoveTags": 2, "MarkSuspect": 3, "AcceptLoss": 2, "FenceBroker": 3,
	"UnfenceBroker": 2, "AlterInSync": 3, "MoveLeaders": 1, "AddReplicas": 1, "DropReplicas": 1, "StopBroker": 2, "SetFactors": 1,
	"NoteFrames": 1, "Reshard": 9, "SealParents": 1, "SealShards": 3, "ExpireShards": 2, "DrainBroker": 1, "UndrainBroker": 1,
	"RemoveBroker": 2, "Rebalance": 1, "RecoverShard": 11,
	"ReplicaRef": 3, // a part of several commands
}

// TestOlderVersionsGetNoNewField tries each field of each command. An older broker stops
// for good at a field that it does not know, so each new field must be cleared or refused
// while such a broker is in the cluster.
func TestOlderVersionsGetNoNewField(t *testing.T) {
	w := newPlanWorld(t)
	w.apply(registerCommand("a", "disk of a", metadata.FeatureOnDemand-1))
	ops := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		op := ops.Get(i)
		highest := knownToOlder[op.Message().Name()]
		fields := op.Message().Fields()
		for j := range fields.Len() {
			c := new(pb.Command)
			m := c.ProtoReflect().Mutable(op).Message()
			fill(m, fields.Get(j))
			if w.state.CheckFeature(c) != nil {
				continue
			}
			stampCommand(w.state, &w.loads, w.nowMs, c)
			if highest == 0 {
				t.Errorf("%s is proposed", op.Message().Name())
			}
			m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
				if f.Number() > highest {
					t.Errorf("%s is proposed with %s", op.Message().Name(), f.Name())
				}
				if f.IsList() && f.Message() != nil && knownToOlder[f.Message().Name()] > 0 {
					m.Get(f).List().Get(0).Message().Range(func(inner protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
						if inner.Number() > knownToOlder[f.Message().Name()] {
							t.Errorf("%s is proposed with %s in %s", op.Message().Name(), inner.Name(), f.Name())
						}
						return true
					})
				}
				return true
			})
		}
	}
}

// fill sets a field of a message to a value that is not zero.
func fill(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch {
	case f.IsMap() && f.MapValue().Message() != nil:
		m.Mutable(f).Map().Mutable(nonZero(f.MapKey()).MapKey())
	case f.IsMap():
		m.Mutable(f).Map().Set(nonZero(f.MapKey()).MapKey(), nonZero(f.MapValue()))
	case f.IsList() && f.Message() != nil:
		inner := m.Mutable(f).List().AppendMutable().Message()
		for i := range inner.Descriptor().Fields().Len() {
			fill(inner, inner.Descriptor().Fields().Get(i))
		}
	case f.Message() != nil:
		m.Mutable(f)
	case f.IsList():
		m.Mutable(f).List().Append(nonZero(f))
	default:
		m.Set(f, nonZero(f))
	}
}

func nonZero(f protoreflect.FieldDescriptor) protoreflect.Value {
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.StringKind: "v", protoreflect.BytesKind: []byte("v"), protoreflect.EnumKind: protoreflect.EnumNumber(1),
		protoreflect.Uint32Kind: uint32(1), protoreflect.Uint64Kind: uint64(1), protoreflect.Int64Kind: int64(1),
	}[f.Kind()])
}

// TestTimeMayJumpWhenAllKnowGaps checks that commands may record time gaps as soon as all brokers
// have FeatureGaps. That includes the registration of the last broker. So if the whole cluster was
// down for a long time and is updated, no records expire because of that time.
func TestTimeMayJumpWhenAllKnowGaps(t *testing.T) {
	register := func(node string, level uint32) *pb.Command {
		return &pb.Command{TimeMs: 1, Op: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			Broker: &pb.Broker{NodeId: node, DiskId: "disk of " + node, FeatureLevel: level},
		}}}
	}
	const older, newer = metadata.FeatureGaps - 1, metadata.FeatureGaps
	state := metadata.NewState()
	for i, step := range []struct {
		c    *pb.Command
		want bool
	}{
		{&pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: "c", TokenKey: make([]byte, 32)}}}, false},
		{register("a", older), false},
		{register("b", older), false},
		{&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}}, false},
		{register("a", newer), false},
		{register("b", newer), true},
		{&pb.Command{Op: &pb.Command_NoteFrames{NoteFrames: &pb.NoteFrames{}}}, true},
		{register("c", older), false},
	} {
		if stampCommand(state, new(loadCounter), 1, step.c); step.c.TimeMayJump != step.want {
			t.Errorf("step %d: %v", i, step.c.TimeMayJump)
		}
		state, _ = state.Apply(uint64(i+1), step.c)
	}
}

// TestEqualRangesWaitForAllBrokers checks that the raft leader alone decides how a stream is scaled.
// Gateways of any release send the same command, and it must work during a rolling update.
func TestEqualRangesWaitForAllBrokers(t *testing.T) {
	for level, want := range map[uint32]bool{metadata.FeatureCopies - 1: false, metadata.FeatureCopies: true} {
		w := newPlanWorld(t)
		w.apply(registerCommand("a", "disk of a", level))
		w.apply(registerCommand("b", "disk of b", metadata.FeatureCopies))
		c := &pb.Command{Op: &pb.Command_Reshard{Reshard: &pb.Reshard{Kind: pb.ReshardKind_RESHARD_KIND_COUNT, EqualRanges: !want}}}
		if stampCommand(w.state, &w.loads, w.nowMs, c); c.GetReshard().EqualRanges != want || w.state.CheckFeature(c) != nil {
			t.Errorf("with a broker of level %d: %v", level, c)
		}
	}
}
