package metadata

import (
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
)

// A channel's errors and the names of its unknown fields can quote records, and the Raft log keeps them after the channel is
// gone. They must not outlast the purge of their stream (I31), so package raftfsm rewrites its log with the functions of this
// file.

// ChannelIDs returns the ids of all channels, including those of soft-deleted streams.
func (s *State) ChannelIDs() map[string]bool {
	ids := make(map[string]bool)
	for e := range s.table.all {
		for _, c := range e.stream.GetChannels() {
			ids[c.GetId()] = true
		}
	}
	return ids
}

// PurgedStreams returns how many streams the cluster has ever removed. Stream ids begin at 1, and are never reused.
func (s *State) PurgedStreams() uint64 {
	return max(s.cluster.GetNextStreamId(), 1) - 1 - uint64(s.names.Len())
}

// RedactCommand overwrites the texts in a command that can quote records, unless existing has the id of the command's channel.
// Each text keeps its size, because Apply has size limits. So a replay accepts and refuses the same commands, and differs only in
// the texts of a channel that a later command removes.
func RedactCommand(c *pb.Command, existing map[string]bool) {
	if created := c.GetCreateChannel().GetChannel(); created != nil && !existing[created.GetId()] {
		created.Reason = redact(created.GetReason())
	}
	if existing[c.GetChangeChannel().GetChannelId()] {
		return
	}
	switch change := c.GetChangeChannel().GetChange().(type) {
	case *pb.ChangeChannel_Claim:
		change.Claim.Error = redact(change.Claim.GetError())
		change.Claim.Warning = redact(change.Claim.GetWarning())
	case *pb.ChangeChannel_Fail:
		change.Fail.Reason = redact(change.Fail.GetReason())
	case *pb.ChangeChannel_Finish:
		clear(change.Finish.GetUnknownNames())
	}
}

// withoutTexts returns a stream without the texts that RedactCommand overwrites.
func withoutTexts(s *pb.Stream) *pb.Stream {
	if len(s.GetChannels()) == 0 {
		return s
	}
	s = proto.CloneOf(s)
	for _, c := range s.Channels {
		c.Reason, c.UnknownNames = "", nil
		if c.Error != nil {
			c.Error.Text = ""
		}
	}
	return s
}

// redact replaces each character with a placeholder of the same size in UTF-8, so that clip cuts the result at the same length.
func redact(text string) string {
	bySize := [...]rune{1: '*', 2: '\u00b7', 3: '\u2022', 4: '\U0001f784'}
	return strings.Map(func(r rune) rune { return bySize[utf8.RuneLen(r)] }, text)
}
