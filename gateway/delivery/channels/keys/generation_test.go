package keys

import (
	"testing"

	pb "shardstream/proto/shardstream/v1"
)

// A role that may not read could not tell an earlier generation's object of the same size from its own.
func TestGenerationsHaveTheirOwnKeys(t *testing.T) {
	seen := make(map[string]bool)
	for generation := range uint32(3) {
		for choice := range 3 {
			n := Namer{Cluster: "c", Channel: &pb.Channel{Id: "id", Generation: generation}, Version: Version, Choice: choice}
			suffix, err := n.suffix(&pb.ChannelRange{})
			if err != nil || seen[suffix] {
				t.Errorf("generation %d, choice %d: %s, %v", generation, choice, suffix, err)
			}
			seen[suffix] = true
		}
	}
}
