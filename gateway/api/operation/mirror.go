package operation

import (
	"net/http"

	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// RefuseOwnMirror refuses a mirror's call to its own stream, which would look like a source that is copied completely.
// Such calls come when a failover moves the source's host name to this cluster.
func (c *Call) RefuseOwnMirror(v *metadata.Stream) *kinesis.Error {
	if v.Mirror == nil || c.Header.Get(kinesis.MirrorHeader) != v.Mirror.Id {
		return nil
	}
	return &kinesis.Error{Status: http.StatusBadRequest, Code: kinesis.CodeOwnMirror, Message: "Stream " + v.Name + " is the mirror that makes this call."}
}
