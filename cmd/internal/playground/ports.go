package playground

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
)

// Node i, counted from 1, listens on BasePort + 10*i + offset. The offsets are 0 for gRPC, 1 for Raft, 2 for gossip and 3 for
// HTTP. The ports of "node 0" belong to the gateway.
//
// If the user gives no base port, the playground picks a free block of ports. The blocks lie below the system's ephemeral range,
// so that no outgoing connection takes the port of a killed node. BasePort is the second port of the block: for example, 10001
// in the block from 10000 to 10063. Many nodes spill into the following blocks.
//
// To keep other playgrounds out, a playground holds each block that it uses, by binding the block's first port for UDP. That
// never collides with a node: the first port is even, and a node's only UDP port, gossip, is odd.
const (
	firstBlock = 10_000
	blockSize  = 64
	blocks     = 340
)

func address(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func (c *Config) port(node, offset int) string { return address(c.BasePort + 10*node + offset) }

// ports returns one address of each node, separated by commas. offset selects the port: 0 for gRPC,
// 1 for raft, 2 for gossip, 3 for HTTP.
func (c *Config) ports(offset int) string {
	list := make([]string, c.Nodes)
	for i := range list {
		list[i] = c.port(i+1, offset)
	}
	return strings.Join(list, ",")
}

// Brokers returns the gRPC addresses of the nodes, separated by commas.
func (c *Config) Brokers() string { return c.ports(0) }

// ReservePorts fails if a broker's port is in use. Otherwise the error would appear only in a child's log. If BasePort is 0,
// it sets a free one. If GatewayListen has port 0, the gateway gets the base port.
func (c *Config) ReservePorts() (release func(), err error) {
	if c.BasePort == 0 {
		release, err = c.chooseBlock()
	} else {
		release, _ = c.holdBlocks() // may fail, because the program that has chosen the port may hold the block itself
		err = c.checkPorts()
	}
	if err != nil {
		release()
		return nil, err
	}
	if gatewayHost, port, _ := net.SplitHostPort(c.GatewayListen); port == "0" {
		c.GatewayListen = net.JoinHostPort(gatewayHost, strconv.Itoa(c.BasePort))
	}
	return release, nil
}

func (c *Config) chooseBlock() (release func(), _ error) {
	for _, block := range rand.Perm(blocks) {
		c.BasePort = firstBlock + block*blockSize + 1
		release, areHeld := c.holdBlocks()
		if areHeld && isFree(address(c.BasePort)) && c.checkPorts() == nil {
			return release, nil
		}
		release()
	}
	return func() {}, errors.New("found no free ports: give a --base-port")
}

// holdBlocks holds the blocks of the nodes' ports, as far as they are free.
func (c *Config) holdBlocks() (release func(), areHeld bool) {
	var releases []func()
	areHeld = true
	lastPort := c.BasePort + 10*c.Nodes + 3
	for first := c.BasePort - 1; first <= lastPort; first += blockSize {
		release, isHeld := holdBlockOf(first + 1)
		releases = append(releases, release)
		areHeld = areHeld && isHeld
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}, areHeld
}

// holdBlockOf holds the block that a base port begins, if there is such a block and it is free.
func holdBlockOf(basePort int) (release func(), isHeld bool) {
	offset := basePort - 1 - firstBlock
	if offset < 0 || offset >= blocks*blockSize || offset%blockSize != 0 {
		return func() {}, false
	}
	l, err := net.ListenPacket("udp", address(basePort-1))
	if err != nil {
		return func() {}, false
	}
	return func() { l.Close() }, true
}

func (c *Config) checkPorts() error {
	for i := range c.Nodes {
		for offset := range 4 {
			if at := c.port(i+1, offset); !isFree(at) {
				return fmt.Errorf("port in use: %s: stop the other playground, or give another --base-port", at)
			}
		}
	}
	return nil
}

func isFree(address string) bool {
	l, err := net.Listen("tcp", address)
	return err == nil && l.Close() == nil
}
