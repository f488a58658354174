package leasestore

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// token remembers a successful transaction by its ClientRequestToken, so that a retry has no effect. digest is the hash of the
// request, and tells a retry from another request with the same token.
type token struct {
	name      string
	digest    []byte
	writtenMs int64
}

func (t *token) expired(nowMs int64) bool { return nowMs-t.writtenMs >= tokenLifeMs }

// newToken returns the token to store if the request succeeds, or reports that the request is a retry.
func (s *Store) newToken(w *pb.WriteItems, nowMs int64) (t *token, repeat bool, f *pb.LeaseFailure) {
	if w.Token == "" {
		return nil, false, nil
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(w)
	if err != nil || utf8.RuneCountInString(w.Token) > maxTokenLength {
		return nil, false, malformed("token")
	}
	digest := sha256.Sum256(data)
	t = &token{strings.Clone(w.Token), digest[:], nowMs}
	if old, ok := s.tokens.Get(t); ok && !old.expired(nowMs) {
		if !bytes.Equal(old.digest, t.digest) {
			f = fail("IdempotentParameterMismatchException", "The request uses the same client token as a previous, but non-identical request")
		}
		return nil, true, f
	}
	// A full store has room if its oldest token has expired, because the write then calls expireTokens.
	if oldest, ok := s.byAge.Min(); s.tokens.Len() >= s.limits.Tokens && (!ok || !oldest.expired(nowMs)) {
		return nil, false, exceeded("ThrottlingException", "%d transactions with a token in 10 minutes", s.limits.Tokens)
	}
	return t, false, nil
}

// expireTokens deletes a few expired tokens. Each successful write calls it and adds at most one token, so expired tokens go
// faster than new ones come.
func (s *Store) expireTokens(nowMs int64) (changes []*pb.LeaseChange) {
	for range 4 {
		t, ok := s.byAge.Min()
		if !ok || !t.expired(nowMs) {
			break
		}
		s.dropToken(t.name)
		changes = append(changes, &pb.LeaseChange{Change: &pb.LeaseChange_DeleteToken{DeleteToken: t.name}})
	}
	return changes
}

func (s *Store) putToken(t *token) {
	s.dropToken(t.name)
	s.tokens.ReplaceOrInsert(t)
	s.byAge.ReplaceOrInsert(t)
}

func (s *Store) dropToken(name string) {
	if t, ok := s.tokens.Delete(&token{name: name}); ok {
		s.byAge.Delete(t)
	}
}
