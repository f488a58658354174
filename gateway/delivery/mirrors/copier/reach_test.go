package copier

import (
	"testing"
	"time"
)

func TestMirrorsLeaveAGatewayUntilItReachesTheSource(t *testing.T) {
	inFleet(t, func(f *fleet) {
		var b *process
		f.Do(func() { f.join("a") })
		f.after(time.Second, func() {
			b = f.join("b")
			b.lacksRoute = true
		})
		f.produce(90)
		f.after(11*time.Minute, func() {
			f.expectLoad(map[string]int{"a": 6})
			f.expectStarts(6) // three have moved there and back
			f.expectCopied()
			b.lacksRoute = false
		})
		f.after(time.Minute, func() { f.expectLoad(map[string]int{"a": 3, "b": 3}) })
	})
}

func TestMirrorsStayWhileNoGatewayReachesTheSource(t *testing.T) {
	inFleet(t, func(f *fleet) {
		var gateways []*process
		f.Do(func() { gateways = append(gateways, f.join("a"), f.join("b"), f.join("c")) })
		f.after(time.Minute, func() {
			for _, p := range gateways {
				p.lacksRoute = true
			}
		})
		var starts int
		f.after(time.Minute, func() { starts = f.starts })
		f.after(3*time.Minute, func() {
			f.expectStarts(starts - fleetMirrors)
			gateways[1].lacksRoute = false
		})
		f.produce(50)
		f.after(time.Minute, func() {
			f.expectLoad(map[string]int{"b": 6})
			f.expectCopied()
		})
	})
}
