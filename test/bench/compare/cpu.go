//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/zones"
)

// cpuTimes divides the CPU time of the benchmark's processes.
type cpuTimes struct {
	servers   time.Duration // of the measured system
	idleKafka time.Duration // while another system is measured
	compilers time.Duration // Kafka's JIT compilers, which are part of servers or of idleKafka
	clients   time.Duration
	delay     time.Duration // includes the kernel's work to receive the delayed packets
}

// measureCPU returns the CPU time that is used while f runs.
func (t *trial) measureCPU(f func() error) (cpuTimes, error) {
	start, errStart := t.readCPU()
	err := f()
	end, errEnd := t.readCPU()
	used := cpuTimes{
		servers:   end.servers - start.servers,
		idleKafka: end.idleKafka - start.idleKafka,
		compilers: end.compilers - start.compilers,
		clients:   end.clients - start.clients,
		delay:     end.delay - start.delay,
	}
	return used, errors.Join(err, errStart, errEnd)
}

func (t *trial) readCPU() (times cpuTimes, err error) {
	var errServers, errClients, errDelay, errKafka error
	measured := t.deployment.Servers()
	_, times.servers, errServers = measured.Usage()
	times.clients, _, errClients = proctest.Usage(os.Getpid())
	if t.zoned {
		times.delay, _, errDelay = proctest.Usage(zones.DelayPID())
	}
	if k := sharedKafka.Cluster; k != nil {
		times.compilers = k.CompilerTime()
		if k.Group != measured {
			_, times.idleKafka, errKafka = k.Usage()
		}
	}
	return times, errors.Join(errServers, errClients, errDelay, errKafka)
}

// idleCPUSeconds returns the time for which the machine's cores have been idle or waiting for I/O.
func idleCPUSeconds() (float64, error) {
	const ticksPerSecond = 100
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var unused, idle, waiting float64
	_, err = fmt.Sscanf(string(stat), "cpu %f %f %f %f %f", &unused, &unused, &unused, &idle, &waiting)
	return (idle + waiting) / ticksPerSecond, err
}
