package loss

import "testing"

func TestCheckNeedsTheNameOfEachLoss(t *testing.T) {
	losses := []Loss{Records(400, "It deletes %d records", 400), Named(Unchecked, "Site A is down"), Named(Unchecked, "Site C is down")}
	for _, c := range []struct {
		accepted []string
		want     string
	}{
		{nil, "It deletes 400 records. Site A is down. Site C is down. Nothing was changed. To proceed anyway, add --accept-loss 400,unchecked"},
		{[]string{"401", Unchecked}, "It deletes 400 records. Nothing was changed. To proceed anyway, add --accept-loss 400"},
		{[]string{Unchecked, "400"}, ""},
	} {
		var got string
		if err := Check(losses, c.accepted); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("accepting %q: got %q, want %q", c.accepted, got, c.want)
		}
	}
}
