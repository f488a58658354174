package operation

import (
	"context"
	"time"

	"shardstream/internal/wait"
)

const tidyEvery = time.Minute

// Tidy removes from the caches what no request can use any more, until ctx ends.
func (s *Service) Tidy(ctx context.Context) {
	for wait.For(ctx, tidyEvery) == nil {
		s.Keys.DropExpired()
		s.policies.keepThoseOf(s.Metacache.Load())
		if s.Config.Credentials != nil {
			s.Config.Credentials().DropExpiredSessions(s.Clock.Now())
		}
	}
}
