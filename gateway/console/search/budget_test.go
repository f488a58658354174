package search

import (
	"fmt"
	"net/http"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestBudgetLimitsSteps(t *testing.T) {
	b := NewBudget()
	admitted := func(key string) (n int) {
		for ; n < 100; n++ {
			if failure := b.admit(key); failure != nil && failure.Status == http.StatusTooManyRequests {
				break
			}
		}
		return n
	}
	if got := fmt.Sprint(admitted("a"), admitted("b"), admitted("c")); got != "4 4 0" {
		t.Errorf("three keys got %s steps", got)
	}
	if b.leave("a"); admitted("b") != 0 || admitted("c") != 1 {
		t.Error("a free step must go to a key below its limit")
	}
}

func TestTurns(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget()
		waited := func(work func(*turn)) time.Duration {
			first, second, began := &turn{budget: b}, &turn{budget: b}, time.Now()
			first.take(nil)
			go func() { work(first); first.pass() }()
			second.take(nil)
			defer time.Sleep(time.Minute)
			defer second.pass()
			return time.Since(began)
		}
		if got := waited(func(*turn) { time.Sleep(3 * time.Millisecond) }); got != 6*time.Millisecond {
			t.Errorf("on one processor, the turn after 3 ms of work came after %v", got)
		}
		if got := waited(func(t *turn) { t.during(func() { time.Sleep(time.Second) }) }); got != slowRead {
			t.Errorf("the turn after a slow read came after %v", got)
		}
	})
}
