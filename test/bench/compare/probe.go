//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/bench/report"
	"shardstream/test/harness/zones"
)

const (
	probeInterval = 40 * time.Millisecond

	withinZone, betweenZones = 0, 1 // distances for startProbe
)

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// startProbe measures round trips from each zone in turn. stop returns at least one, in milliseconds, or an error.
func startProbe(ctx context.Context, distance int) (stop func() ([]float64, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var (
		probing    sync.WaitGroup
		roundTrips []float64
		err        error
	)
	probing.Go(func() {
		for i := 0; err == nil; i++ {
			var took time.Duration
			took, err = zones.RoundTrip(zones.Of(i), zones.Of(i+distance))
			roundTrips = append(roundTrips, milliseconds(took))
			if wait.For(ctx, probeInterval) != nil {
				return
			}
		}
	})
	return func() ([]float64, error) {
		cancel()
		probing.Wait()
		return roundTrips, err
	}
}

// printIdleRoundTrips prints the round trips without load. It returns an error if packets are not delayed.
func printIdleRoundTrips(ctx context.Context) error {
	stopWithin := startProbe(ctx, withinZone)
	stopBetween := startProbe(ctx, betweenZones)
	errWait := wait.For(ctx, time.Second)
	within, errWithin := stopWithin()
	between, errBetween := stopBetween()
	if err := cmp.Or(errWait, errWithin, errBetween); err != nil {
		return err
	}
	fmt.Printf("The idle round trip is %.2f ms between zones (p99: %.2f ms), and %.2f ms within a zone.\n\n",
		report.Quantile(between, 0.5), report.Quantile(between, 0.99), report.Quantile(within, 0.5))
	if report.Quantile(between, 0.5) < milliseconds(*roundTrip)/2 {
		return fmt.Errorf("the round trip between zones is far below %s", *roundTrip)
	}
	return nil
}
