package judge

import (
	"testing"
	"time"
)

func TestCheckLeases(t *testing.T) {
	write := func(o Outcome, from, to int64) LeaseOp {
		return LeaseOp{Outcome: o, Writes: []LeaseWrite{{0, from, to}}}
	}
	scan := func(a, b int64) LeaseOp { return LeaseOp{Outcome: Acknowledged, Saw: map[int]int64{0: a, 1: b}} }
	both := LeaseOp{Outcome: Unknown, Writes: []LeaseWrite{{0, 1, 2}, {1, 0, 3}}}
	for name, c := range map[string]struct {
		ok  bool
		ops []LeaseOp
	}{
		"one taker wins":           {true, []LeaseOp{write(Acknowledged, 1, 2), write(Refused, 1, 3), scan(2, 0)}},
		"two takers win":           {false, []LeaseOp{write(Acknowledged, 1, 2), write(Acknowledged, 1, 3), scan(3, 0)}},
		"stale read":               {false, []LeaseOp{write(Acknowledged, 1, 2), scan(1, 0), scan(2, 0)}},
		"lost item":                {false, []LeaseOp{scan(0, 0)}},
		"refusal without a reason": {false, []LeaseOp{write(Refused, 1, 2), scan(1, 0)}},
		"refusal with an effect":   {false, []LeaseOp{write(Refused, 1, 2), scan(2, 0)}},
		"late effect":              {true, []LeaseOp{write(Unknown, 1, 2), write(Unknown, 1, 3), scan(1, 0), scan(3, 0)}},
		"effect that is undone":    {false, []LeaseOp{write(Unknown, 1, 2), scan(2, 0), scan(1, 0)}},
		"one of two deletes":       {true, []LeaseOp{write(Unknown, 1, 0), scan(0, 0), write(Unknown, 1, 0), scan(0, 0)}},
		"delete without an effect": {true, []LeaseOp{write(Unknown, 1, 0), write(Unknown, 1, 2), scan(2, 0)}},
		"whole transaction":        {true, []LeaseOp{both, scan(2, 3)}},
		"half a transaction":       {false, []LeaseOp{both, scan(2, 0), scan(2, 3)}},
	} {
		ops := append([]LeaseOp{write(Acknowledged, 0, 1)}, c.ops...)
		for i := range ops {
			ops[i].Called, ops[i].Returned = Time(2*i), Time(2*i+1)
		}
		if text := CheckLeases(ops, time.Minute); (text == "") != c.ok {
			t.Errorf("%s: got %q, want linearizable = %t", name, text, c.ok)
		}
	}
}
