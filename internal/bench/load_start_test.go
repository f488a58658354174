package bench

import "testing"

func TestLateLoadSendsOneRequest(t *testing.T) {
	r, err := Load{Duration: -1}.Call(t.Context(), 1, []func() error{func() error { return nil }})
	if err != nil || r.Requests != 1 {
		t.Errorf("got %+v, %v", r, err)
	}
}
