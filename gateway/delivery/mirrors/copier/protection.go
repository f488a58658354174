package copier

import (
	"context"
	"fmt"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/metadata"
)

// keepProtecting gives the mirror its source's protection, and repeats that after a pause or a local change (M14).
func (m *mirror) keepProtecting(ctx context.Context) {
	a := &attempts{mirror: m}
	for ctx.Err() == nil {
		before, beganMs := accessSettings(m.cfg.Metadata.Load(), m.id), m.cfg.NowMs()
		pause, err := m.cfg.Protect(ctx, m.id)
		if err != nil {
			_ = wait.For(ctx, a.fail(ctx, err, beganMs))
			continue
		}
		a.succeed()
		m.mu.Lock()
		m.mayStore = true
		m.mu.Unlock()
		_ = wait.For(ctx, firstPause)
		m.awaitAccessChange(ctx, before, pause)
	}
}

func (m *mirror) awaitAccessChange(ctx context.Context, before string, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, _ = m.cfg.Metadata.Await(ctx, func(view *metadata.View) bool { return accessSettings(view, m.id) != before })
}

// accessSettings returns a text that changes with a stream's encryption, policy, consumers and accepted losses.
func accessSettings(view *metadata.View, id uint64) string {
	v := view.Stream(id)
	if v == nil {
		return ""
	}
	var b strings.Builder
	fmt.Fprintln(&b, v.Status, v.DataKey, v.Policy, v.Ledgers, metadata.AcceptedLosses(v.Stream))
	for _, c := range v.Consumers {
		fmt.Fprintln(&b, c.Name, c.Status, c.Policy)
	}
	return b.String()
}
