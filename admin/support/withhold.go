package support

import (
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"shardstream/internal/foreign"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file redacts the stored error texts of other systems, such as a channel's destination, because they can quote records
// (I31). In memory, package foreign marks such a text by its type. A stored text is a plain string, so this file finds it by its
// field or by its form.

// storeAnswer matches an error of a bucket, up to where the store's message begins, and the rest.
var storeAnswer = regexp.MustCompile(`(?s)^(.*?s3://\S*: (?:[A-Z][\w.]*|\w+ no AWS credentials): )(.*)`)

// Withhold changes a message in place. It removes the errors and the unknown field names of channels, and the answers of stores.
func Withhold(message proto.Message) {
	eachMessage(message, func(m protoreflect.Message) {
		if c, ok := m.Interface().(*pb.Channel); ok {
			if c.Reason != metadata.ChannelWarning(c) {
				c.Reason = foreign.Withheld
			}
			if c.Error != nil {
				c.Error.Text = foreign.Withheld
			}
			c.UnknownNames = nil
		}
		m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			s, _ := v.Interface().(string)
			if found := storeAnswer.FindStringSubmatch(s); found != nil && !strings.Contains(found[2], foreign.Withheld) {
				m.Set(f, protoreflect.ValueOfString(found[1]+foreign.Withheld))
			}
			return true
		})
	})
}

// eachMessage visits a message, and all messages in it.
func eachMessage(root proto.Message, visit func(protoreflect.Message)) {
	_ = protorange.Range(root.ProtoReflect(), func(p protopath.Values) error {
		if m, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
			visit(m)
		}
		return nil
	})
}
