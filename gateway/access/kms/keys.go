package kms

import (
	"context"
	"crypto/cipher"
	"errors"
	"maps"
	"sync"
	"time"

	"shardstream/stream"
)

const (
	// KeyLife is how long the cache uses an unwrapped key without asking the provider.
	KeyLife = 5 * time.Minute
	// renewBefore is how long before expiry a Get starts to renew a key in the background.
	renewBefore = time.Minute
	// refusalLife is how long the cache returns the same error before it asks the provider
	// again. Clients retry often, and a key service may limit its calls.
	refusalLife = time.Second
	// callTimeout limits a call to the provider, including the provider's retries.
	callTimeout = 5 * time.Second
)

// maxKeys limits the cache. Most streams have only a few keys. Above the limit, the cache evicts keys
// and unwraps them again.
const maxKeys = 10_000

// DataKey is a wrapped data key of a stream, as in the metadata.
type DataKey struct {
	KeyID   string // names the key that wrapped this data key
	Wrapped []byte
	Context Context
}

// Keys is a cache of unwrapped data keys. Concurrent requests for the same key share one
// call to the provider.
type Keys struct {
	provider Provider
	now      func() time.Time
	observe  func(call, outcome string)

	ctx    context.Context // the parent of background calls to the provider; Close cancels it
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex // protects all below
	// entries is indexed by the wrapped key, because a restored cluster may reuse a stream id and key
	// number for another key.
	entries map[string]*keyEntry
	closed  bool
}

// keyEntry holds a data key, or the error from unwrapping it.
type keyEntry struct {
	version uint64      // the provider's Version at the last call; aead and err count only for that version
	aead    cipher.AEAD // nil if there was an error
	until   time.Time   // when aead expires
	renew   time.Time   // a Get after this time unwraps the key again
	err     error       // the error if aead is nil
	retry   time.Time   // a Get after this time tries again
	call    *unwrapCall // current call, nil if there is none
}

type unwrapCall struct {
	version uint64
	done    chan struct{} // closed when aead and err are set
	aead    cipher.AEAD
	err     error
}

// NewKeys returns a cache for a provider. now is the clock. The cache calls observe after
// each call to the provider: call is "generate" or "unwrap", and outcome is "ok", a
// Reason or "failed". The caller must call Close.
func NewKeys(p Provider, now func() time.Time, observe func(call, outcome string)) *Keys {
	ctx, cancel := context.WithCancel(context.Background())
	return &Keys{provider: p, now: now, observe: observe, ctx: ctx, cancel: cancel, entries: make(map[string]*keyEntry)}
}

// Close cancels the running Unwrap calls and waits for them.
func (k *Keys) Close() {
	k.mu.Lock()
	k.closed = true
	clear(k.entries)
	k.mu.Unlock()
	k.cancel()
	k.wg.Wait()
}

// Generate returns a new wrapped data key that this gateway can unwrap. A key service can grant either permission without
// the other, and a stream with such a key would refuse all puts. Errors are like those of Get.
func (k *Keys) Generate(ctx context.Context, keyID string, c Context) ([]byte, error) {
	wrapped, err := k.generate(ctx, keyID, c)
	k.observe("generate", outcome(err))
	if err != nil {
		return nil, err
	}
	if _, err := k.Get(func() context.Context { return ctx }, DataKey{KeyID: keyID, Wrapped: wrapped, Context: c}); err != nil {
		return nil, err
	}
	return wrapped, nil
}

func (k *Keys) generate(ctx context.Context, keyID string, c Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	plain, wrapped, err := k.provider.GenerateDataKey(ctx, keyID, c)
	defer clear(plain)
	if err == nil && len(plain) != KeySize {
		err = stream.Errorf(stream.Corrupt, "kms.Generate", "the provider returned a data key of %d bytes", len(plain))
	}
	return wrapped, kinded(err)
}

// Get returns the AEAD of a data key. It calls ctx only if it must wait for the provider,
// which is rare. Errors are of type *Error, or have a Kind: Corrupt, Unavailable after
// Close, or Timeout if the context ended.
func (k *Keys) Get(ctx func() context.Context, d DataKey) (cipher.AEAD, error) {
	version, now := k.provider.Version(), k.now()
	k.mu.Lock()
	if k.closed {
		k.mu.Unlock()
		return nil, stream.Errorf(stream.Unavailable, "kms.Get", "the gateway is stopping")
	}
	e := k.entryLocked(d.Wrapped, now)
	if e.version == version {
		switch {
		case e.aead != nil && now.Before(e.until):
			if e.call == nil && !now.Before(e.renew) {
				k.unwrapLocked(e, d, version)
			}
			aead := e.aead
			k.mu.Unlock()
			return aead, nil
		case e.err != nil && now.Before(e.retry):
			err := e.err
			k.mu.Unlock()
			return nil, err
		}
	}
	if e.call == nil || e.call.version != version {
		k.unwrapLocked(e, d, version)
	}
	call := e.call
	k.mu.Unlock()
	waiting := ctx()
	select {
	case <-call.done:
		return call.aead, call.err
	case <-waiting.Done():
		return nil, stream.Errorf(stream.Timeout, "kms.Get", "waiting for a data key: %w", context.Cause(waiting))
	}
}

// entryLocked returns a key's entry and creates it if necessary. A full cache first evicts expired
// entries, and then arbitrary entries.
func (k *Keys) entryLocked(wrapped []byte, now time.Time) *keyEntry {
	if e := k.entries[string(wrapped)]; e != nil {
		return e
	}
	if len(k.entries) >= maxKeys {
		k.dropExpiredLocked(now)
	}
	for n := range k.entries {
		if len(k.entries) < maxKeys {
			break
		}
		delete(k.entries, n)
	}
	e := &keyEntry{}
	k.entries[string(wrapped)] = e
	return e
}

// DropExpired forgets the keys that a Get would have to unwrap again, such as those of deleted streams.
func (k *Keys) DropExpired() {
	now := k.now()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropExpiredLocked(now)
}

func (k *Keys) dropExpiredLocked(now time.Time) {
	maps.DeleteFunc(k.entries, func(_ string, e *keyEntry) bool { return e.call == nil && !now.Before(e.until) && !now.Before(e.retry) })
}

func (k *Keys) unwrapLocked(e *keyEntry, d DataKey, version uint64) {
	call := &unwrapCall{version: version, done: make(chan struct{})}
	e.call = call
	k.wg.Go(func() {
		ctx, cancel := context.WithTimeout(k.ctx, callTimeout)
		defer cancel()
		call.aead, call.err = k.unwrap(ctx, d)
		k.observe("unwrap", outcome(call.err))
		k.mu.Lock()
		defer k.mu.Unlock()
		defer close(call.done)
		if e.call == call { // otherwise the provider has changed, and another call has begun
			e.take(call, k.now())
		}
	})
}

func (k *Keys) unwrap(ctx context.Context, d DataKey) (cipher.AEAD, error) {
	plain, err := k.provider.Unwrap(ctx, d.KeyID, d.Wrapped, d.Context)
	if err != nil {
		return nil, kinded(err)
	}
	defer clear(plain)
	aead, err := NewXAES(plain)
	if err != nil {
		return nil, stream.Errorf(stream.Corrupt, "kms.Unwrap", "%w", err)
	}
	return aead, nil
}

// take stores the result of a call. A refusal drops the cached AEAD. If the provider is only
// unreachable or throttling, the AEAD stays until it expires or the provider's Version changes.
func (e *keyEntry) take(call *unwrapCall, now time.Time) {
	e.call = nil
	switch {
	case call.err == nil:
		e.aead, e.until, e.renew = call.aead, now.Add(KeyLife), now.Add(KeyLife-renewBefore)
		e.err = nil
	case !isRefusal(call.err) && e.aead != nil && e.version == call.version && now.Before(e.until):
		e.renew = now.Add(refusalLife)
	default:
		e.aead = nil
		e.err, e.retry = call.err, now.Add(refusalLife)
	}
	e.version = call.version
}

// isRefusal reports whether the provider has refused the key. Outages and throttling do not count.
func isRefusal(err error) bool {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.Reason != Throttled && refused.Reason != Unreachable
	}
	return true
}

// kinded returns err. If err has neither a Reason nor a Kind, kinded wraps it in an *Error
// with the Reason Unreachable.
func kinded(err error) error {
	if err == nil || errors.As(err, new(*Error)) || errors.As(err, new(*stream.Error)) {
		return err
	}
	return &Error{Reason: Unreachable, Message: "The key service can't be used at the moment.", Err: err}
}

func outcome(err error) string {
	var refused *Error
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &refused):
		return string(refused.Reason)
	}
	return "failed"
}
