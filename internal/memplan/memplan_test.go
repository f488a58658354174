package memplan

import (
	"reflect"
	"slices"
	"testing"
)

// sumOfBytes adds all fields of a plan except the counts, so that the tests cover a new budget too.
func sumOfBytes(plan any) (sum int64) {
	counts := []string{"Subscriptions", "Connections", "AssuredConnections"}
	for field, value := range reflect.ValueOf(plan).Fields() {
		if !slices.Contains(counts, field.Name) {
			sum += value.Int()
		}
	}
	return sum
}

// The smallest sizes, which hold the largest request of each kind, add a fixed amount.
func TestOvercommitIsBounded(t *testing.T) {
	const smallestSizes = 192 << 20
	for limit := int64(64 << 20); limit <= 64<<30; limit += limit / 4 {
		if sum := sumOfBytes(ForGateway(Limits{Own: limit})); sum > limit*9/4+smallestSizes {
			t.Errorf("the budgets of a gateway with %d MiB total %d MiB", limit>>20, sum>>20)
		}
		if sum := sumOfBytes(ForBroker(limit)); sum > min(limit, limit*9/16+32<<20) {
			t.Errorf("the budgets of a broker with %d MiB total %d MiB", limit>>20, sum>>20)
		}
	}
}

func TestOneAccessKeyGetsEnoughSubscriptions(t *testing.T) {
	for limit, want := range map[int64]int64{128 << 20: 800, 1 << 30: 6000} {
		if got := ForGateway(Limits{Own: limit}).Subscriptions * 3 / 4; got < want {
			t.Errorf("%d MiB allow %d subscriptions of one access key, want %d", limit>>20, got, want)
		}
	}
}

func TestDedupBudget(t *testing.T) {
	for limitMiB, wantMiB := range map[int64]int64{64: 8, 128: 32, 256: 64, 512: 64, 4096: 512, 0: 4096} {
		if got := ForBroker(limitMiB<<20).Dedup >> 20; got != wantMiB {
			t.Errorf("a limit of %d MiB gives %d MiB, want %d", limitMiB, got, wantMiB)
		}
	}
}
