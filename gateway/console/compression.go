package console

import (
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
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

type compressionChange struct {
	Compression string `json:"compression"`
}

// setCompression needs an unrestricted key, because compressed sizes tell something about encrypted records.
// Such a key gains nothing by that, because it can read the records and stop the encryption.
func setCompression(c *operation.Call, name string, in compressionChange) (any, *kinesis.Error) {
	setting, ok := metadata.ParseCompression(in.Compression)
	if !ok {
		return nil, kinesis.InvalidArgument(`Pass "compression": "fast", "small", "off" or "default".`)
	}
	m, _, failure := c.Locate(&name, nil)
	if failure != nil {
		return nil, failure
	}
	c.AuditResources("stream", []string{name + "/compression/" + metadata.CompressionName(setting)})
	set := &pb.SetCompression{Name: name, Compression: setting}
	return in, commit(c, m, name, &pb.Command{Op: &pb.Command_SetCompression{SetCompression: set}})
}
