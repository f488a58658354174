package bench

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestLateLoadSendsOneRequest(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), -1)
	defer cancel()
	if starts := slices.Collect(Load{Connections: 1}.Starts(ctx, time.Now(), 0, 1)); len(starts) != 1 {
		t.Errorf("%d requests, want 1", len(starts))
	}
}
