package link

import (
	"shardstream/metadata"
)

// followerOf is the metadata of a node that is a raft follower.
type followerOf struct {
	Metadata
	leading string
	state   *metadata.State
}

func (f *followerOf) IsLeader() bool                 { return false }
func (f *followerOf) Leader() (node, address string) { return f.leading, "" }
func (f *followerOf) State() *metadata.State         { return f.state }
