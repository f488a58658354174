package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/kinesis/address"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

type streamCompression struct {
	Compression      string `json:"compression"`
	CompressionInUse string `json:"compressionInUse"` // by this gateway
}

func compressionOf(c *operation.Call, v *metadata.Stream) streamCompression {
	inUse := metadata.CompressionInUse(v.Stream, c.Config.Compression)
	return streamCompression{metadata.CompressionName(v.Compression), metadata.CompressionName(inUse)}
}

// setCompression needs an unrestricted key, because compressed sizes tell something about encrypted records.
// Such a key gains nothing by that, because it can read the records and stop the encryption.
func setCompression(c *operation.Call, r Request) (any, *kinesis.Error) {
	name := r.Path["stream"]
	var in struct {
		Compression string `json:"compression"`
	}
	if failure := r.Decode(&in); failure != nil {
		return nil, failure
	}
	setting, ok := metadata.ParseCompression(in.Compression)
	if !ok {
		return nil, kinesis.InvalidArgument(`Pass "compression": "fast", "small", "off" or "default".`)
	}
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	v, account := address.Stream{Name: name}.Find(m)
	if v == nil {
		return nil, kinesis.StreamNotFound(name, account)
	}
	c.AuditResources("stream", []string{name + "/compression/" + metadata.CompressionName(setting)})
	subject, set := operation.Subject{Name: name, Account: account}, &pb.SetCompression{Name: name, Compression: setting}
	result, err := c.Metacache.Propose(c.Context(), &pb.Command{Op: &pb.Command_SetCompression{SetCompression: set}})
	if err != nil {
		return nil, c.Fail(err, subject)
	}
	return in, c.Refused(result, subject)
}
