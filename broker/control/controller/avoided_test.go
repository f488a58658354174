package controller

import "testing"

func TestOnlyALastingLagMakesTheControllerAskForAvoidedReplicas(t *testing.T) {
	w, _ := settledStream(t, 200, "a", "b")
	var behind laggards
	check := func(when string, want bool) {
		t.Helper()
		if got := behind.follow(w.state); got != want {
			t.Fatalf("%s, the controller asks: %t", when, got)
		}
	}
	check("at rest", false)
	w.register("c")
	w.step() // raises the factors
	for range 2 {
		w.runBrokers()
		w.step()
		w.makeReplicas()
		check("with new copies", false)
	}
	check("with the same copies", true)
	w.fence("c")
	check("while their broker is down", false)
	w.register("c")
	check("after its return", false)
	check("while it stays behind", true)
}
