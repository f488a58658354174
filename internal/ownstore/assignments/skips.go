package assignments

import (
	"context"
	"strings"
	"time"

	"shardstream/internal/ownstore"
)

// A skip request asks a mapping's owner to discard a failing batch. It is part of the roster, which each gateway reads
// anyway.

const (
	skipPrefix = "skip/"
	// skipLife outlasts an invocation, during which the owner can't skip its batch.
	skipLife = time.Hour
)

func skipName(mapping, batch string) string { return skipPrefix + mapping + "/" + batch }

func isSkipRequest(it ownstore.Item) bool {
	return strings.HasPrefix(it.Get("name"), skipPrefix) && it.Age < skipLife
}

// RequestSkip stores a skip request.
func (s Store) RequestSkip(ctx context.Context, mapping, batch string) error {
	return s.put(ctx, skipName(mapping, batch), nil)
}

// DeleteSkip deletes a skip request.
func (s Store) DeleteSkip(ctx context.Context, mapping, batch string) error {
	return ownstore.Store(s).Write(ctx, ownstore.Remove(ownstore.AssignmentsGroup, skipName(mapping, batch)))
}

// HasSkip reports whether there is a skip request for a batch.
func (r Roster) HasSkip(mapping, batch string) bool { return r.skips[skipName(mapping, batch)] }
