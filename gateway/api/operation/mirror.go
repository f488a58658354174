package operation

import (
	"net/http"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// RefuseOwnMirror refuses a call that a mirror means for its source, but that has reached the mirror's own stream. That happens
// when a failover moves the source's host name to this cluster. The mirror would compare the stream with itself, and conclude
// that it has copied everything.
func (c *Call) RefuseOwnMirror(v *metadata.Stream) *kinesis.Error {
	if v.Mirror == nil || c.Header.Get(kinesis.MirrorHeader) != v.Mirror.Id {
		return nil
	}
	return &kinesis.Error{Status: http.StatusBadRequest, Code: kinesis.CodeOwnMirror, Message: "Stream " + v.Name + " is the mirror that makes this call."}
}
