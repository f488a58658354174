package lag

import (
	"fmt"
	"slices"
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

func springItems() []*pb.Item {
	return items(
		item("metadataKey", "shipping:orders:"+shardName(0), "metadataValue", after(0, 4)),
		item("metadataKey", "shipping:left:"+shardName(0), "metadataValue", twin),
	)
}

func TestTablesOfOtherLibrariesAreAssignedOrReported(t *testing.T) {
	w := newWorld(t)
	put := func(table, key, tag string, content ...*pb.Item) {
		def := &pb.Table{Name: table, Tags: map[string]string{StreamTag: tag}, Key: []*pb.KeyPart{{Name: key, Type: pb.Value_TYPE_S}}}
		w.store.Execute(&pb.LeaseRequest{Call: &pb.LeaseRequest_CreateTable{CreateTable: def}}, 1)
		w.put(table, KCL, "", content...) // the table exists, so it keeps its key
	}
	put("spring", "metadataKey", "", springItems()...)
	put("custom", "id", "", item("id", "a", "state", fmt.Sprintf(`{"last":"%s"}`, after(0, 4))))
	put("twin", "id", "", item("id", "a", "last", twin))
	put("tagged", "id", "right", item("id", "a"))
	put("locks", "lockKey", "", item("lockKey", "shipping:orders:"+shardName(0), "lockOwner", "w"))
	put("empty", "id", "")

	const want = "{map[left:[spring] orders:[custom spring] right:[tagged]] map[left:[twin] right:[twin]] [locks]}"
	tables, err := w.LeaseTables(t.Context())
	if got := fmt.Sprint(tables); err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	if streams, err := w.StreamsOf(t.Context(), "spring"); err != nil || len(streams) != 2 {
		t.Errorf("Spring's table has %d streams: %v", len(streams), err)
	}
	put("shared", "id", "orders", item("id", "a", "last", after(0, 4)), item("id", "b", "last", twin))
	if streams, err := w.StreamsOf(t.Context(), "shared"); err != nil || len(streams) != 3 {
		t.Errorf("a tagged table with ambiguous checkpoints has %d streams: %v", len(streams), err)
	}
	if consumers, err := w.Measure(t.Context(), Filter{}); err != nil || len(consumers) > 0 {
		t.Errorf("the lag of %d consumers is measured: %v", len(consumers), err)
	}
}

func TestSpringTableWaitsForItsOtherStreams_M5(t *testing.T) {
	table := &pb.Table{Name: "spring", Key: []*pb.KeyPart{{Name: "metadataKey"}}}
	prepared, err := PrepareLeases(table, springItems(), "orders", func(uint32) int64 { return 100 })
	if err != nil || len(prepared.Items) != 2 || !slices.Equal(prepared.OtherStreams, []string{"left"}) {
		t.Errorf("got %v, %v", prepared, err)
	}
}
