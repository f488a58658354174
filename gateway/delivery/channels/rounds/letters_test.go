package rounds

import (
	"testing"
	"time"

	"shardstream/gateway/delivery/channels/delivery"
)

func TestRoundWithDeadLettersLeavesTheReason(t *testing.T) {
	scenario(t, 1, func(w *world, _ *process) {
		want := delivery.LetterNote{Round: 1, DeadLetters: 1, Records: 2, Reason: "The record is not valid JSON."}
		expect := func() {
			c := w.channel("lake")
			if got, ok := delivery.ParseLetterNote(c.Error.GetText()); !ok || got != want || c.Error.Failures > 0 || c.Round != nil {
				t.Errorf("got %v, want the note %v and no failure", c, want)
			}
		}
		w.Do(func() {
			sh := w.openShard()
			w.put(sh, false)
			w.put(sh, true)
		})
		w.after(10*time.Second, expect)
		w.Do(func() { w.put(w.openShard(), true) })
		w.after(10*time.Second, expect)
		w.Do(func() { w.checkDelivered("lake") })
	})
}
