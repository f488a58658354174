package gateway

import (
	"context"
	"time"

	"shardstream/gateway/api/operation"
	"shardstream/internal/wait"
)

const (
	reviewEvery = 5 * time.Second
	tidyEvery   = time.Minute
)

// followPolicies logs new warnings of resource policies until ctx ends.
func followPolicies(ctx context.Context, s *operation.Service) {
	err := awaitMetadata(ctx, s)
	for err == nil {
		s.ReviewPolicies()
		err = wait.For(ctx, reviewEvery)
	}
}

// tidy removes from the caches what no request can use any more, until ctx ends.
func tidy(ctx context.Context, s *operation.Service) {
	for wait.For(ctx, tidyEvery) == nil {
		s.Keys.DropExpired()
		s.Permissions.DropUnusedPolicies(s.Metacache.Load())
		if s.Config.Credentials != nil {
			s.Config.Credentials().DropExpiredSessions(s.Clock.Now())
		}
	}
}
