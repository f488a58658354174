package membudget

import (
	"fmt"
	"testing"
	"testing/synctest"
)

func fill(s Share) (held int64) {
	for s.TryAcquire(1) {
		held++
	}
	return held
}

func TestFullPartsLeaveRoomForAnother(t *testing.T) {
	for _, owner := range []string{"", "key"} {
		b := New(10_000)
		for i := range 6 {
			fill(b.For(owner).Part(fmt.Sprint(i)))
		}
		if got := fill(b.For(owner).Part("new")); got < 20 {
			t.Errorf("owner %q: a new part got %d bytes", owner, got)
		}
	}
}

func TestManyPartsGetOneShare(t *testing.T) {
	b, held := New(1000), make(map[Share]int64)
	for i := range 1000 {
		part := b.For("key").Part(fmt.Sprint(i))
		held[part] = fill(part)
	}
	if want := fill(New(1000).For("key")); b.InUse() != want {
		t.Errorf("the parts hold %d bytes, want %d", b.InUse(), want)
	}
	for part, n := range held {
		part.Release(n)
	}
	if len(b.mu.parts) > 0 {
		t.Errorf("released parts remain: %v", b.mu.parts)
	}
}

func TestWaitingPartBlocksNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1000)
		b.For("other").TryAcquire(400)
		slow := b.For("key").Part("slow")
		held := fill(slow)
		done := make(chan error)
		go func() { done <- slow.Acquire(t.Context(), 1) }()
		synctest.Wait()
		if !b.For("key").Part("fast").Has(1) || !b.For("other").Has(1) {
			t.Error("a full part blocks another part or another owner")
		}
		slow.Release(held)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSubpartsLeaveRoomAtBothLevels(t *testing.T) {
	key := New(10_000).For("key")
	for i := range 100 {
		if got := fill(key.Part("busy").Part(fmt.Sprint(i))); i < 6 && got < 20 {
			t.Errorf("subpart %d got %d bytes", i, got)
		}
	}
	if got := fill(key.Part("other").Part("0")); got < 500 {
		t.Errorf("another part got %d bytes", got)
	}
}

func TestHoldStarvesOnlyPartsThatNeedItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := New(1000).For("key")
		await := func(s Share) {
			go func() { _ = s.Acquire(t.Context(), 1) }()
			synctest.Wait()
		}
		var large, unrelated Hold
		unrelated.TrySet(key.Part("other").Part("a"), 10)
		large.TrySet(key.Part("busy").Part("a"), 600)
		await(key.Part("busy").Part("a"))
		if large.StarvesOthers() {
			t.Error("a part starves itself")
		}
		await(key.Part("busy").Part("b"))
		if !large.StarvesOthers() || unrelated.StarvesOthers() {
			t.Errorf("got %t for the sibling and %t for another part", large.StarvesOthers(), unrelated.StarvesOthers())
		}
	})
}
