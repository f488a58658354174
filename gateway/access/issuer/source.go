package issuer

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"shardstream/internal/wait"
)

const (
	// refreshEvery limits how long a key still works after its issuer has withdrawn it.
	refreshEvery = time.Minute
	// minPause is the least time between two fetches from an issuer. Anyone can cause a fetch, by a forged token.
	minPause = time.Second
)

// origin is the part of a Config on which the keys depend.
type origin struct{ url, caFile, jwksFile string }

// source has the keys of one issuer.
type source struct {
	config Config
	log    *slog.Logger
	turn   chan struct{} // holds a value during a fetch
	last   atomic.Pointer[fetched]
}

// fetched is the result of a fetch. After an error, it keeps the previous name and keys.
type fetched struct {
	name  string // the claim iss of the issuer's tokens; "" until OwnCluster has answered
	keys  []jose.JSONWebKey
	began time.Time
	err   error

	succeeded time.Time // when the last fetch without an error began
}

// Run fetches each issuer's keys when it becomes trusted, and then every minute, until ctx ends.
func (v *Verifier) Run(ctx context.Context) {
	for {
		var fetches sync.WaitGroup
		for _, s := range v.sourcesOf(v.Trusted()) {
			fetches.Go(func() { s.refresh(ctx, ctx, time.Now().Add(-refreshEvery)) })
		}
		fetches.Wait()
		if wait.For(ctx, minPause) != nil {
			return
		}
	}
}

// sourcesOf returns a source for each issuer, and forgets all others.
func (v *Verifier) sourcesOf(trusted []Config) []*source {
	v.mu.Lock()
	defer v.mu.Unlock()
	all, kept := make([]*source, len(trusted)), make(map[origin]*source)
	for i, c := range trusted {
		from := origin{c.URL, c.CAFile, c.JWKSFile}
		all[i] = v.sources[from]
		if all[i] == nil {
			all[i] = &source{config: c, log: v.Log, turn: make(chan struct{}, 1)}
			first := &fetched{name: c.URL}
			if c.URL == OwnCluster && c.JWKSFile == "" {
				first.name = ""
			}
			all[i].last.Store(first)
		}
		kept[from] = all[i]
	}
	v.sources = kept
	return all
}

// refresh returns the result of a fetch that began at or after since, and fetches the keys if there is no such result yet.
// Fetches take turns, at least minPause apart.
//
// If the context waiting ends before the caller's turn, refresh returns the last result. The fetch itself ends only with the
// context fetching, because other callers may be waiting for its result.
func (s *source) refresh(waiting, fetching context.Context, since time.Time) *fetched {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-waiting.Done():
		return s.last.Load()
	}
	last := s.last.Load()
	if !last.began.Before(since) || wait.For(fetching, time.Until(last.began.Add(minPause))) != nil {
		return last
	}
	next := &fetched{began: time.Now()}
	if next.name, next.keys, next.err = fetch(fetching, s.config); next.err != nil {
		next.name, next.keys, next.succeeded = last.name, last.keys, last.succeeded
		if s.config.JWKSFile != "" {
			next.keys = keysStillIn(s.config.JWKSFile, last.keys)
		}
	} else {
		next.succeeded = next.began
	}
	// Log only changes, and a lasting failure once per refreshEvery, because forged tokens can cause a fetch every second.
	switch {
	case fetching.Err() != nil:
	case next.err != nil && (last.err == nil || last.began.Truncate(refreshEvery) != next.began.Truncate(refreshEvery)):
		s.log.Warn("cannot get an issuer's signing keys", "issuer", s.config.URL, "keys_still_in_use", len(next.keys), "error", next.err)
	case next.err == nil && len(next.keys) == 0 && (len(last.keys) > 0 || last.err != nil || last.began.IsZero()):
		s.log.Warn("an issuer has no usable signing key, so its tokens are refused", "issuer", s.config.URL)
	case next.err == nil && (last.err != nil || keyIDs(last.keys) != keyIDs(next.keys) || last.began.IsZero()):
		s.log.Info("got an issuer's signing keys", "issuer", s.config.URL, "name", next.name, "keys", keyIDs(next.keys))
	}
	s.last.Store(next)
	return next
}

func keyIDs(keys []jose.JSONWebKey) string {
	ids := make([]string, len(keys))
	for i, key := range keys {
		ids[i] = key.KeyID
	}
	return fmt.Sprintf("%.40s", ids)
}
