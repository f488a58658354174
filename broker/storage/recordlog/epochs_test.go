package recordlog

import (
	"slices"
	"testing"

	"shardstream/stream"
)

func TestInheritEpochs_I29(t *testing.T) {
	other := []EpochStart{{1, 0}, {3, 5}, {4, 10}, {6, 20}}
	for name, c := range map[string]struct {
		start     stream.Offset
		own, want []EpochStart
	}{
		"an empty log":        {10, nil, other[:2]},
		"a new shard":         {0, nil, nil},
		"inside an epoch":     {12, []EpochStart{{4, 12}}, other[:3]},
		"at an epoch's start": {10, other[2:], other},
		"nothing is new":      {12, other[:3], other[:3]},
		"a damaged start":     {8, other[2:], other[2:]},
		"another history":     {12, []EpochStart{{2, 12}}, []EpochStart{{2, 12}}},
	} {
		r := &Replica{log: new(Log), start: c.start, epochs: c.own}
		if r.InheritEpochs(other); !slices.Equal(r.EpochTable(), c.want) {
			t.Errorf("%s: got %v, want %v", name, r.EpochTable(), c.want)
		}
	}
}

func TestOnlyExpiredEpochsAreForgotten_I29(t *testing.T) {
	r := &Replica{start: 90}
	for i := range 100 {
		r.epochs = append(r.epochs, EpochStart{stream.Epoch(i + 1), stream.Offset(i)})
	}
	for _, c := range []struct{ expired, first stream.Offset }{{0, 0}, {50, 50 - expiredEpochs}, {95, 90 - expiredEpochs}} {
		if r.ForgetEpochs(c.expired); r.EpochTable()[0].First != c.first {
			t.Errorf("with %d expired records, the table begins with %v", c.expired, r.EpochTable()[0])
		}
	}
}
