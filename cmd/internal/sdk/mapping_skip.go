package sdk

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"shardstream/admin/lag"
	"shardstream/internal/wait"
)

const skipPollInterval = 250 * time.Millisecond

// Skip asks for a failing batch to be discarded, and waits until the mapping has done that.
func (m *Mapping) Skip(ctx context.Context, b lag.FailingBatch) error {
	var response struct{ State lag.BatchState }
	request := map[string]any{"name": m.UUID, "shard": b.Shard, "batch": b.ID}
	err := CallConsole(ctx, m.client, http.MethodPost, "consumers/skip", request, &response)
	// An error code means that the gateway has responded with a refusal.
	if CallCode(err) != "" {
		return err
	}
	if err != nil { // the request may have arrived
		return m.pendingSkip(err)
	}
	query := url.Values{"name": {m.UUID}, "shard": {fmt.Sprint(b.Shard)}, "batch": {b.ID}}
	for response.State == lag.BatchFailing {
		err := wait.For(ctx, skipPollInterval)
		if err == nil {
			err = CallConsole(ctx, m.client, http.MethodGet, "consumers/batch?"+query.Encode(), nil, &response)
		}
		if err != nil {
			return m.pendingSkip(err)
		}
	}
	if response.State != lag.BatchSkipped {
		return errors.New("the batch succeeded or expired, or the mapping was paused or restarted, before it confirmed the skip; " +
			"see 'shardstream mapping describe " + m.UUID + "'")
	}
	return nil
}

func (m *Mapping) pendingSkip(cause error) error {
	return fmt.Errorf("the skip is not confirmed (%w), but may still happen within an hour: it waits for a running invocation and for the "+
		"on-failure destination. To withdraw it, run 'shardstream mapping pause %s'", cause, m.UUID)
}
