package lag

import pb "shardstream/proto/shardstream/v1"

// Redelivery describes a channel's last redelivery of dead letters.
type Redelivery struct {
	StartedMs   int64  `json:"startedMs"`
	Running     bool   `json:"running"`
	Failed      bool   `json:"failed,omitempty"` // it has ended early, with the channel's last error
	Records     uint64 `json:"records"`          // delivered
	FailedAgain uint64 `json:"failedAgain"`
	// Left counts the dead letters that it has not retried. After a complete redelivery, their records have
	// expired, or the bucket lacks the letters.
	Left uint64 `json:"left"`
}

func redeliveryOf(ch *pb.Channel) *Redelivery {
	r := ch.GetRedelivery()
	if r == nil {
		return nil
	}
	t := r.GetTotals()
	return &Redelivery{
		StartedMs: int64(r.Id), Running: r.Running, Failed: r.Failed,
		Records: t.GetRecords(), FailedAgain: t.GetDeadLetters(), Left: r.DeadLetters - t.GetRetried(),
	}
}
