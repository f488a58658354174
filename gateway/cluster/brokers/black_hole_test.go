package brokers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

func TestOnlyABlackHoleMakesThePoolUnready(t *testing.T) {
	// noPath takes a character for each small report: prompt (.), late (L) or failed (F).
	noPath := func(reports string) *route {
		r := &route{broker: &pb.Broker{}, detour: &pb.Detour{}}
		for _, c := range reports {
			switch c {
			case '.':
				r.countSmallReport(time.Millisecond, nil)
			case 'L':
				r.countSmallReport(promptWithin, nil)
			case 'F':
				r.countSmallReport(0, context.DeadlineExceeded)
			}
		}
		return r
	}
	const hole = ".........."
	direct := &route{broker: &pb.Broker{}}
	relayed := &route{broker: &pb.Broker{}, detour: &pb.Detour{Via: "b"}}
	fenced := &route{broker: &pb.Broker{State: pb.BrokerState_BROKER_STATE_FENCED}}
	for name, c := range map[string]struct {
		routes []*route
		ready  bool
	}{
		"no broker is known":        {nil, true},
		"black holes":               {[]*route{noPath(hole), noPath(hole)}, false},
		"the other brokers are off": {[]*route{noPath(hole), noPath("F"), fenced}, false},
		"a late report afterwards":  {[]*route{noPath(hole + "L")}, false},
		"one direct path":           {[]*route{noPath(hole), direct}, true},
		"one relayed path":          {[]*route{noPath(hole), relayed}, true},
		"overload":                  {[]*route{noPath("LLLLLLLLLLLL"), noPath("......L......F......")}, true},
		"outage":                    {[]*route{noPath("FFFFFFFFFFFF"), noPath(hole + "F"), fenced}, true},
	} {
		p := &Pool{routes: make(map[string]*route)}
		for i, r := range c.routes {
			p.routes[fmt.Sprint(i)] = r
		}
		if err := p.Unready(); (err == nil) != c.ready {
			t.Errorf("%s: Unready returns %v", name, err)
		}
	}
}

func TestSmallReportFitsIntoAPacket(t *testing.T) {
	report := &pb.GatewayReport{Name: "gateway:4567"}
	for i := range 300 {
		report.Detours = append(report.Detours, &pb.Detour{NodeId: fmt.Sprint("broker-", i)})
		report.Rejections = append(report.Rejections, &pb.Rejections{Code: "InternalFailure"})
	}
	if small := shrink(report); proto.Size(small) > maxSmallReport || len(small.Detours) == 0 {
		t.Errorf("the report has %d bytes and %d detours", proto.Size(small), len(small.Detours))
	}
}
