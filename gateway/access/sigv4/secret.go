package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"hash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"shardstream/gateway/kinesis"
)

// Secret is the secret of an access key. It caches signing keys, so it must not be copied.
type Secret struct {
	// These fields must not change after the first Verify.
	Key     string
	Token   string    // session token that each request must have; "" if none
	Expires time.Time // zero if the key does not expire

	derived atomic.Pointer[[]*signingKey] // the newest last; the slice is immutable
}

// maxDerived is the largest number of cached signing keys of a secret. It is enough for four
// services in two regions.
const maxDerived = 8

// signingKey is a secret's signing key for one day, region and service.
type signingKey struct {
	day, region, service string
	macs                 sync.Pool // holds HMACs (hash.Hash) that are initialised with the key
}

// key returns the signing key for a day and region. It does not cache a new key: verify calls keep
// after it has seen a correct signature. Otherwise anyone who knows an access key could evict the
// cached signing keys.
func (s *Secret) key(service string, day, region []byte) *signingKey {
	for _, k := range s.kept() {
		if k.day == string(day) && k.region == string(region) && k.service == service {
			return k
		}
	}
	key := derive(s.Key, string(day), string(region), service)
	k := &signingKey{day: string(day), region: string(region), service: service}
	k.macs.New = func() any { return hmac.New(sha256.New, key) }
	return k
}

func (s *Secret) kept() []*signingKey {
	if p := s.derived.Load(); p != nil {
		return *p
	}
	return nil
}

// keep caches a signing key. If two goroutines call keep at the same time, one key may be
// lost. The next request then derives it again.
func (s *Secret) keep(k *signingKey) {
	list := s.kept()
	for _, have := range list {
		if have.day == k.day && have.region == k.region && have.service == k.service {
			return
		}
	}
	next := slices.Concat(list[max(0, len(list)-maxDerived+1):], []*signingKey{k})
	s.derived.Store(&next)
}

func derive(secret, day, region, service string) []byte {
	key := []byte("AWS4" + secret)
	for _, part := range []string{day, region, service, terminator} {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return key
}

func (k *signingKey) sign(dst, text []byte) []byte {
	mac := k.macs.Get().(hash.Hash)
	mac.Reset()
	mac.Write(text)
	dst = mac.Sum(dst)
	k.macs.Put(mac)
	return dst
}

// Admit checks the session token of a request that has a correct signature, and whether the
// access key has expired.
func (s *Secret) Admit(token []byte, now time.Time) *kinesis.Error {
	if subtle.ConstantTimeCompare(token, []byte(s.Token)) != 1 {
		return kinesis.UnrecognizedClient()
	}
	if !s.Expires.IsZero() && !now.Before(s.Expires) {
		return kinesis.Errorf(kinesis.CodeExpiredToken, "The security token included in the request is expired")
	}
	return nil
}
