package load

import (
	"runtime"
	"testing"

	"shardstream/placement"
)

func TestOnlyABusyBrokerOnABusyMachineIsShortOfCPU(t *testing.T) {
	cores := float64(runtime.GOMAXPROCS(0))
	for sample, want := range map[placement.LoadSample]bool{
		{Used: 0.3, Free: 0.1}:         true,
		{Used: 0.05, Free: 0}:          false,
		{Used: 0.3, Free: cores - 0.3}: false,
	} {
		if isShortOfCPU(sample) != want {
			t.Errorf("%+v: want %v", sample, want)
		}
	}
}
