package lag

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestLeaseTablesOfStreams(t *testing.T) {
	w := newWorld(t)
	w.put("billing", KCL, "", kcl(0, after(0, 4)))
	w.put("both", KCL, "", multiStream...)
	w.put("twin", KCL, "", kcl(0, twin))
	w.put("unstarted", KCL, "", kcl(0, trimHorizon))
	tables, err := w.LeaseTables(t.Context())
	if got := fmt.Sprint(tables); err != nil || got != "{map[left:[both] orders:[billing both]] map[left:[twin] right:[twin]] [unstarted]}" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestUnreadablePositionsAreOmitted(t *testing.T) {
	w := newWorld(t)
	s := w.Meta.StreamByName("left")
	starts := map[uint32]*pb.ChannelCursor{0: {Offset: 7}}
	s.Mappings, s.Channels = []*pb.Mapping{{Id: "m", Starts: starts}}, []*pb.Channel{{Id: "c", Cursors: starts}}
	s.Ledgers = []uint64{w.addStream(metadata.LedgerName("q"), 2, nil).Id}
	expect := func(want string) {
		t.Helper()
		got := ""
		for _, d := range w.Meta.Deliveries(s) {
			positions, _ := w.Cluster.Progress(t.Context(), s, d)
			got += fmt.Sprint(d.Kind, positions, " ")
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("mappingmap[0:7] queuemap[] channelmap[0:7] ") // the world's broker reports no positions
	w.Data = func(context.Context, string) (pb.DataClient, error) { return nil, errors.New("down") }
	expect("mappingmap[] queuemap[] channelmap[0:7] ")
}
