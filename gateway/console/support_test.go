package console

import (
	"net/netip"
	"testing"

	"shardstream/admin/support"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/config"
	"shardstream/gateway/transport"
)

func TestLogNeedsLoopbackWithoutAuthentication(t *testing.T) {
	service := &operation.Service{Config: config.Config{Support: &support.Source{Log: new(support.Recent)}}, Draining: t.Context()}
	for from, allowed := range map[string]bool{"127.0.0.1:1": true, "[::ffff:127.0.0.1]:1": true, "192.0.2.1:1": false} {
		c := &operation.Call{Service: service, Request: &transport.Request{Client: t.Context(), From: netip.MustParseAddrPort(from)}}
		if _, failure := collectSupport(c, Request{Path: map[string]string{"part": "log"}, body: []byte("{}")}); (failure == nil) != allowed {
			t.Errorf("from %s: %v", from, failure)
		}
		c.StopWaiting()
	}
}
