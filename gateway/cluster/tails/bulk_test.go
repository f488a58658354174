package tails

import (
	"testing"

	"shardstream/stream"
)

func TestBusyStreamKeepsToOneBulkLink(t *testing.T) {
	c := NewClient(nil, nil, testInterval)
	var releases []func()
	open := func(id stream.StreamID, lane lane) linkKey {
		key, release := c.chooseLink("node", lane, id)
		releases = append(releases, release)
		return key
	}
	busy := open(1, bulkLane)
	for range 16 {
		if key := open(1, bulkLane); key != busy {
			t.Fatalf("one stream uses the links %v and %v", busy, key)
		}
	}
	others := make(map[linkKey]bool)
	for i := range stream.StreamID(3 * bulkLinks) {
		others[open(2+i, bulkLane)] = true
	}
	if others[busy] || len(others) != bulkLinks-1 {
		t.Errorf("the busy stream uses %v, and the others use %v", busy, others)
	}
	if open(1, liveLane) != open(2, liveLane) {
		t.Error("small events of two streams do not share a link")
	}
	for _, release := range releases {
		release()
	}
	if len(c.bulk.byStream) > 0 || c.bulk.cursors != [bulkLinks]int{} {
		t.Errorf("closed cursors keep their slots: %v, %v", c.bulk.byStream, c.bulk.cursors)
	}
}
