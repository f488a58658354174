//go:build linux

package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"shardstream/test/bench/workload"
)

// A volumeShape is one combination of a volume's speed and a call's size. Each case runs with each shape.
type volumeShape struct {
	volumeMiB int // per second; 0 is the machine's disk without limits
	callKB    int
}

func volumeShapes() (shapes []volumeShape) {
	for _, speed := range *volumeMiB {
		for _, size := range *callKB {
			shapes = append(shapes, volumeShape{speed, size})
		}
	}
	return shapes
}

func (s volumeShape) String() string {
	if s.volumeMiB == 0 {
		return fmt.Sprintf("no limit, %d kB", s.callKB)
	}
	return fmt.Sprintf("%d MiB/s, %d kB", s.volumeMiB, s.callKB)
}

// throughput returns the bytes per second to which the load is scaled.
func (s volumeShape) throughput() int { return cmp.Or(s.volumeMiB, defaultVolumeMiB) * mib }

// batch returns the records of a call.
func (s volumeShape) batch() int { return max(s.callKB*1000/volumeRecord, 1) }

// liveLoad uses 35 to 40 % of each volume's throughput. It has enough producers to keep its rate while puts are slow.
func (s volumeShape) liveLoad() workload.Load {
	records := 0.35 * float64(s.throughput()) / writeAmplification / volumeRecord
	return workload.Load{Producers: volumeProducers, Batch: s.batch(), OneKey: true, Rate: cmp.Or(*rate, records)}
}

// fullSpeed returns a load whose producers send their next call as soon as the last one is acknowledged. Each producer
// keeps at least inFlightKB in flight, because single small calls can't saturate a volume.
func (s volumeShape) fullSpeed(producers int) workload.Load {
	const inFlightKB = 400
	return workload.Load{Producers: producers * max(inFlightKB/s.callKB, 1), Batch: s.batch()}
}

// turn returns the length of a measurement. Large calls are rare, so they get more time.
func (s volumeShape) turn() time.Duration {
	if s.liveLoad().Rate < 5*float64(s.batch()) {
		return *duration * 4
	}
	return *duration * 5 / 2
}

// A numberList is a flag with comma-separated numbers that are not negative.
type numberList []int

func (l *numberList) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]int(*l)), "[]"), " ", ",")
}

func (l *numberList) Set(list string) error {
	*l = nil
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.ParseUint(field, 10, 16)
		if err != nil {
			return err
		}
		*l = append(*l, int(n))
	}
	return nil
}
