package metadata

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/form"
)

// fillAny sets random fields of m. It prefers small numbers and short names,
// because these often refer to existing objects.
func fillAny(r *rand.Rand, m protoreflect.Message, depth int) {
	scalar := func(fd protoreflect.FieldDescriptor) protoreflect.Value {
		n := r.IntN(6)
		if r.IntN(20) == 0 {
			n = int(r.Uint32())
		}
		switch fd.Kind() {
		case protoreflect.BoolKind:
			return protoreflect.ValueOfBool(n%2 == 0)
		case protoreflect.EnumKind:
			return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n % 8))
		case protoreflect.Int32Kind, protoreflect.Sint32Kind:
			return protoreflect.ValueOfInt32(int32(n))
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(int64(n) - int64(r.IntN(2)*n*2))
		case protoreflect.Uint32Kind:
			return protoreflect.ValueOfUint32(uint32(n))
		case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
			if r.IntN(20) == 0 {
				return protoreflect.ValueOfUint64(r.Uint64())
			}
			return protoreflect.ValueOfUint64(uint64(n))
		case protoreflect.DoubleKind:
			return protoreflect.ValueOfFloat64(r.NormFloat64())
		case protoreflect.BytesKind:
			return protoreflect.ValueOfBytes(make([]byte, n%40))
		case protoreflect.StringKind:
			return protoreflect.ValueOfString([]string{"", "a", "b", "c", "s", "t"}[n%6])
		}
		panic(fd.Kind())
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		fd := fields.Get(i)
		if r.IntN(4) == 0 || depth > 5 || fd.ContainingOneof() != nil && !fd.ContainingOneof().IsSynthetic() && r.IntN(2) == 0 {
			continue
		}
		switch {
		case fd.IsMap() && fd.MapValue().Message() != nil:
			fillAny(r, m.Mutable(fd).Map().Mutable(scalar(fd.MapKey()).MapKey()).Message(), depth+1)
		case fd.IsMap():
			m.Mutable(fd).Map().Set(scalar(fd.MapKey()).MapKey(), scalar(fd.MapValue()))
		case fd.IsList():
			list := m.Mutable(fd).List()
			for range r.IntN(4) {
				if fd.Message() != nil {
					fillAny(r, list.AppendMutable().Message(), depth+1)
				} else {
					list.Append(scalar(fd))
				}
			}
		case fd.Message() != nil:
			fillAny(r, m.Mutable(fd).Message(), depth+1)
		default:
			m.Set(fd, scalar(fd))
		}
	}
}

// TestNoCommandPanics applies random commands. A command that panics would crash every broker, and
// would do so again at each restart.
func TestNoCommandPanics(t *testing.T) {
	op := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op")
	for seed := range form.Size[uint64](300, 3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, "a", "b", "c")
		w.active("s", 1, "a", "b", "c")
		w.active("t", 2, "b", "c")
		w.activeQueue(1, "q")
		w.must(createChannel(2, "a", "a"))
		w.must(createChannel(1, "b", "b"))
		activate := channelOf(1).end(channelCreating)
		activate.GetChangeChannel().ChannelId = "b"
		w.must(activate)
		s := w.s
		for range 60 {
			c := &pb.Command{TimeMs: s.now() + int64(r.IntN(3)), TimeMayJump: r.IntN(2) == 0}
			m := c.ProtoReflect()
			fillAny(r, m.Mutable(op.Fields().Get(r.IntN(op.Fields().Len()))).Message(), 0)
			func() {
				defer func() {
					if p := recover(); p != nil {
						t.Fatalf("seed %d: %v: %v", seed, c, p)
					}
				}()
				c, err := DecodeCommand(marshal(t, c))
				must(t, err)
				s, _ = s.Apply(s.Index()+1, c)
				encode(t, s)
			}()
		}
	}
}
