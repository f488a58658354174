package health_test

import (
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	pb "shardstream/proto/shardstream/v1"
)

func TestGatewayFiles(t *testing.T) {
	for files, want := range map[string]string{
		"x x older": "",
		"x y x":     "the gateways use different credentials: one version at a, c; one version at b",
		"x absent":  "the gateways use different credentials: no file at b; one version at a",
		"faulty":    "the changed credentials file has failed to load, fully or in part, at gateway a",
	} {
		v := healthtest.ThreeNodes(1)
		olderBroker := v.Meta.Brokers[0].NodeId
		for node, n := range v.Nodes {
			for i, content := range strings.Fields(files) {
				name := string(rune('a' + i))
				r := &pb.GatewayReport{Id: name, Number: 1, Name: name}
				file := &pb.GatewayFile{Flag: "credentials", Absent: content == "absent", Faulty: content == "faulty"}
				if node != olderBroker {
					file.Digest = []byte(node + content)
				}
				if content != "older" {
					r.Files = append(r.Files, file)
				}
				n.Status.Gateways = append(n.Status.Gateways, r)
			}
		}
		h := health.Examine(v)
		got := ""
		for _, f := range h.Findings {
			got += f.What
		}
		if got != want || h.Healthy() == (files == "faulty") {
			t.Errorf("%s: got %v, want %q", files, h.Findings, want)
		}
	}
}
