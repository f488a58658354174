package cluster

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/faults/chaos/network"
	"shardstream/test/harness/form"
	"shardstream/test/harness/proctest"
)

// TestLinksOfAGatewayDropLargePackets has no traffic while it waits, like a gateway that its load balancer has dropped.
func TestLinksOfAGatewayDropLargePackets(t *testing.T) {
	form.Alone(t, "test-long", "links")
	for name, prepare := range map[string]func(*threeZones){"plain": nil, "mTLS": (*threeZones).secure} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := startThreeZones(t, false, prepare)
			gateway, blackHole := z.gateways[0], network.Rule{MTU: 1400}
			awaitService := func() {
				in := &kinesis.PutRecordInput{StreamName: new(stream), PartitionKey: new("k"), ExplicitHashKey: new("0"), Data: make([]byte, 20_000)}
				rand.Read(in.Data)
				proctest.Eventually(t, func() error {
					_, err := gateway.Get(t.Context(), "/readyz")
					if err == nil {
						_, err = z.through(0).PutRecord(t.Context(), in)
					}
					return err
				})
				z.awaitHealthy(t)
			}
			awaitService()

			for _, b := range z.Brokers {
				z.Both(z.Hosts[b], z.Hosts[gateway], blackHole)
			}
			proctest.Eventually(t, func() error {
				if _, err := gateway.Get(t.Context(), "/readyz"); err == nil || !strings.Contains(err.Error(), "MTU") {
					return fmt.Errorf("the readiness check returns %v", err)
				}
				return nil
			})
			z.awaitFinding(t, "can't reach broker", "this gateway fails")
			_, err := gateway.Get(t.Context(), "/healthz")
			must(t, err)
			_, err = z.gateways[1].Get(t.Context(), "/readyz")
			must(t, err)

			z.Heal()
			awaitService()
			z.awaitNoFinding(t, "can't reach broker")

			leader, _ := z.roles()
			z.Set(z.Hosts[leader], z.Hosts[gateway], blackHole) // only responses
			z.awaitFinding(t, "can't reach broker "+leader.Name+" directly, and relays through", "requests succeed")
			awaitService()
		})
	}
}

// TestLinksThatAreSlowAreNoBlackHole permits other reasons for a failed readiness check, such as a lack of metadata.
func TestLinksThatAreSlowAreNoBlackHole(t *testing.T) {
	form.Alone(t, "test-long", "links")
	toBrokers := func(rule network.Rule) func(*threeZones) {
		return func(z *threeZones) {
			for _, b := range z.Brokers {
				z.Both(z.Hosts[b], z.Hosts[z.gateways[0]], rule)
			}
		}
	}
	for name, strain := range map[string]func(*threeZones){
		"saturated": toBrokers(network.Rule{Rate: offeredLoad / 100}),
		"lossy":     toBrokers(network.Rule{Loss: 0.2}),
		"distant":   toBrokers(network.Rule{Delay: time.Second}),
		"outage": func(z *threeZones) {
			for _, b := range z.Brokers {
				b.Kill(z.t)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := startThreeZones(t, false, nil)
			z.offer()
			strain(z)
			ticks := time.Tick(time.Second)
			for range 60 {
				<-ticks
				if _, err := z.gateways[0].Get(t.Context(), "/readyz"); err != nil && strings.Contains(err.Error(), "MTU") {
					t.Fatal(err)
				}
			}
		})
	}
}
