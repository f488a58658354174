package checkpoints

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"shardstream/internal/leasestore"
	"shardstream/internal/ownstore"
	pb "shardstream/proto/shardstream/v1"
)

// A checkpoint's error text can quote records, so only callers who may read the stream may see it (I31). For other callers, a
// broker removes the text from responses with Edit, and refuses the requests for which Probes is true. The attribute "value" has
// the encoded checkpoint, and ownstore.TableOf("") is the table of checkpoints.

// Probes reports whether a request could learn something of a checkpoint's content in a way that Edit does not
// cover: by a condition, a copy to another attribute, or the response to a write. No request of a Store does.
func Probes(request *pb.LeaseRequest) bool {
	if s := request.GetSearch(); s.GetTable() == ownstore.TableOf("") {
		return namesValue(s.Filter) || namesValue(s.KeyCondition)
	}
	return slices.ContainsFunc(request.GetWrite().GetWrites(), func(w *pb.WriteItem) bool {
		returnsItem := w.Returns != pb.WriteItem_RETURN_NONE || w.OldOnFailure
		return w.Table == ownstore.TableOf("") && (returnsItem || len(w.Updates) > 0 || namesValue(w.Condition))
	})
}

func namesValue(e *pb.Expression) bool {
	steps := e.GetPath().GetSteps()
	return (len(steps) > 0 && steps[0].Name == "value") || slices.ContainsFunc(e.GetArguments(), namesValue)
}

// Edit changes the checkpoints in the response to a read.
func Edit(request *pb.LeaseRequest, response *pb.LeaseResponse, edit func(*pb.MappingCheckpoint)) (err error) {
	if request.GetGet().GetTable() != ownstore.TableOf("") && request.GetSearch().GetTable() != ownstore.TableOf("") {
		return nil
	}
	for i, encoded := range response.GetItems() {
		it, c := new(pb.Item), new(pb.MappingCheckpoint)
		if err = proto.Unmarshal(encoded, it); err != nil {
			return err
		}
		value := leasestore.Get(it, "value")
		if value == nil {
			continue
		}
		if err = proto.Unmarshal(value.Scalar, c); err != nil {
			return err
		}
		edit(c)
		if value.Scalar, err = proto.Marshal(c); err != nil {
			return err
		}
		if response.Items[i], err = proto.Marshal(it); err != nil {
			return err
		}
	}
	return nil
}
