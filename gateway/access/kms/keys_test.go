package kms

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	_ "shardstream/test/harness/bubble"

	"shardstream/stream"
)

// fakeProvider always unwraps the same key, or fails, and counts the calls.
type fakeProvider struct {
	version atomic.Uint64
	calls   atomic.Int64
	hold    chan struct{} // if not nil, Unwrap waits until hold is closed

	mu   sync.Mutex
	fail error
}

func (p *fakeProvider) set(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fail = err
}

func (p *fakeProvider) GenerateDataKey(context.Context, string, Context) (plain, wrapped []byte, err error) {
	return bytes.Repeat([]byte{1}, KeySize), []byte("wrapped"), nil
}

func (p *fakeProvider) Unwrap(ctx context.Context, keyID string, wrapped []byte, c Context) ([]byte, error) {
	p.calls.Add(1)
	if p.hold != nil {
		select {
		case <-p.hold:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return bytes.Repeat([]byte{1}, KeySize), p.fail
}

func (p *fakeProvider) Version() uint64 { return p.version.Load() }

func newTestKeys(t *testing.T, p Provider) *Keys {
	k := NewKeys(p, time.Now, func(string, string) {})
	t.Cleanup(k.Close)
	return k
}

var testKey = DataKey{KeyID: "k", Wrapped: []byte("wrapped")}

// get calls k.Get and returns the reason of the refusal, "" if there was none.
func get(t *testing.T, k *Keys, d DataKey) Reason {
	t.Helper()
	aead, err := k.Get(t.Context, d)
	var refused *Error
	switch {
	case err == nil && aead != nil:
		return ""
	case errors.As(err, &refused) && aead == nil:
		return refused.Reason
	}
	t.Fatalf("%v, %v", aead, err)
	return ""
}

func TestKeyLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{}
		k := newTestKeys(t, p)
		calls := func(want int64) {
			t.Helper()
			synctest.Wait()
			if got := p.calls.Load(); got != want {
				t.Fatalf("%d calls, not %d", got, want)
			}
		}
		for range 3 {
			get(t, k, testKey)
		}
		calls(1)
		time.Sleep(KeyLife - renewBefore)
		get(t, k, testKey) // the key expires soon, so Get renews it in the background
		calls(2)
		time.Sleep(KeyLife - renewBefore - time.Second)
		get(t, k, testKey)
		calls(2)
		time.Sleep(KeyLife) // not used, so the key expires
		get(t, k, testKey)
		calls(3)
		// Another key of the stream is another entry.
		other := testKey
		other.Wrapped = []byte("another")
		get(t, k, other)
		calls(4)
	})
}

// TestRefusedKeys checks that the cache stops returning a key that the provider refuses:
// at the next renewal, or at once if the provider's Version changes.
func TestRefusedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{}
		k := newTestKeys(t, p)
		get(t, k, testKey)
		p.set(refusal(Disabled, "off"))
		if r := get(t, k, testKey); r != "" {
			t.Fatalf("before the renewal: %v", r)
		}
		time.Sleep(KeyLife - renewBefore)
		get(t, k, testKey)
		synctest.Wait()
		if r := get(t, k, testKey); r != Disabled {
			t.Fatalf("after the renewal: %v", r)
		}
		// The cache asks the provider again only after refusalLife.
		before := p.calls.Load()
		p.set(nil)
		if r := get(t, k, testKey); r != Disabled || p.calls.Load() != before {
			t.Fatalf("within the second: %v, %d calls", r, p.calls.Load()-before)
		}
		time.Sleep(refusalLife)
		if r := get(t, k, testKey); r != "" {
			t.Fatalf("enabled again: %v", r)
		}
		// A new Version invalidates both cached keys and cached refusals.
		for _, fail := range []error{refusal(InvalidState, "gone"), nil, stream.Errorf(stream.Corrupt, "", "x"), nil} {
			p.set(fail)
			p.version.Add(1)
			if _, err := k.Get(t.Context, testKey); (err == nil) != (fail == nil) {
				t.Fatalf("got %v, not %v", err, fail)
			}
		}
	})
}

// TestUnreachableProvider checks that the cache keeps its keys until the end of their life
// if the provider does not answer or throttles calls.
func TestUnreachableProvider(t *testing.T) {
	for _, away := range []error{errors.New("connection refused"), refusal(Throttled, "slowly")} {
		synctest.Test(t, func(t *testing.T) {
			p := &fakeProvider{}
			k := newTestKeys(t, p)
			get(t, k, testKey)
			p.set(away)
			time.Sleep(KeyLife - renewBefore)
			for range 59 {
				if r := get(t, k, testKey); r != "" {
					t.Fatalf("%v: %v", away, r)
				}
				time.Sleep(time.Second)
			}
			if n := p.calls.Load(); n < 30 {
				t.Errorf("only %d calls", n)
			}
			time.Sleep(time.Second)
			if r := get(t, k, testKey); r != Unreachable && r != Throttled {
				t.Fatalf("%v, after the key's life: %v", away, r)
			}
			p.set(nil)
			time.Sleep(refusalLife)
			if r := get(t, k, testKey); r != "" {
				t.Fatalf("back again: %v", r)
			}
		})
	}
}

func TestConcurrentGetsShareACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{hold: make(chan struct{})}
		k := newTestKeys(t, p)
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() { get(t, k, testKey) })
		}
		synctest.Wait()
		// A Get whose context ends does not end the call for the others.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := k.Get(func() context.Context { return ctx }, testKey); !errors.Is(err, stream.Timeout) {
			t.Errorf("with an ended context: %v", err)
		}
		close(p.hold)
		wg.Wait()
		if n := p.calls.Load(); n != 1 {
			t.Errorf("%d calls", n)
		}
	})
}

// TestCallsEnd checks that a call ends after callTimeout, and when the cache is closed.
func TestCallsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{hold: make(chan struct{})}
		k := NewKeys(p, time.Now, func(string, string) {})
		started := time.Now()
		if r := get(t, k, testKey); r != Unreachable || time.Since(started) != callTimeout {
			t.Errorf("%v after %v", r, time.Since(started))
		}
		time.Sleep(refusalLife)
		done := make(chan Reason)
		go func() { done <- get(t, k, testKey) }()
		synctest.Wait()
		k.Close()
		if r := <-done; r != Unreachable {
			t.Errorf("%v", r)
		}
		if _, err := k.Get(t.Context, testKey); !errors.Is(err, stream.Unavailable) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestGenerateNeedsThePermissionToUnwrap(t *testing.T) {
	p := &fakeProvider{fail: refusal(AccessDenied, "no policy allows kms:Decrypt")}
	wrapped, err := newTestKeys(t, p).Generate(t.Context(), "k", Context{})
	if refused, ok := errors.AsType[*Error](err); !ok || refused.Reason != AccessDenied || wrapped != nil {
		t.Errorf("got %q, %v", wrapped, err)
	}
}

func TestKeysAreBounded(t *testing.T) {
	k := newTestKeys(t, &fakeProvider{})
	for i := range maxKeys + 100 {
		d := testKey
		d.Wrapped = fmt.Append(nil, i)
		get(t, k, d)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := len(k.entries); n != maxKeys {
		t.Errorf("%d keys", n)
	}
}

func TestExpiredKeysLeaveTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newTestKeys(t, &fakeProvider{})
		for _, wrapped := range []string{"old", "new"} {
			get(t, k, DataKey{Wrapped: []byte(wrapped)})
			time.Sleep(KeyLife / 2)
		}
		if k.DropExpired(); len(k.entries) != 1 || k.entries["new"] == nil {
			t.Errorf("the cache has %v", k.entries)
		}
	})
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
