package mirrors

import (
	"slices"

	"shardstream/admin/mirrorcheck"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/kinesis"
	"shardstream/internal/loss"
)

// This file refuses a promotion whose losses the caller has not accepted (M13).

// checkPlanned runs once the source is quiet and copied. It returns what the promotion must still wait for, or "".
func checkPlanned(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, m *mirrorcheck.Mirror, in mirrorcheck.Wait) (waitsFor string, _ *kinesis.Error) {
	for _, table := range m.Tables {
		if table.IsActive() && !slices.Contains(in.AcceptLoss, mirrorcheck.LossDuplicates) {
			if waitsFor, failure := awaitAnotherScan(c, m, table, in.SinceMs); failure != nil || waitsFor != "" {
				return waitsFor, failure
			}
		}
	}
	check := checkSource(c, roles, t, m)
	return "", refuseLosses(m, append(check.Losses(), m.PromotionLosses()...), in)
}

// checkForced returns what a forced promotion must wait for, or "". The promotion passes without any check if the source is
// lost or deleted, or if the caller has accepted the loss "unfenced", and so treats a running source as lost. A source that is
// fenced and works still has the last records, so the mirror gets patienceMs to copy them, before they count as a loss.
func checkForced(c *operation.Call, roles *deliveryroles.Set, t leaders.Target, m *mirrorcheck.Mirror, in mirrorcheck.Wait) (waitsFor string, _ *kinesis.Error) {
	if slices.Contains(in.AcceptLoss, mirrorcheck.LossUnfenced) {
		return "", nil
	}
	check := probeSource(c, roles, t, m)
	switch {
	case check.IsLost() || check.Gone:
		return "", nil
	case check.Unfenced || check.Error != "":
		return "", refuseLosses(m, append(check.Losses(), m.PolicyLosses()...), in)
	}
	losses := append(check.Losses(), m.PromotionLosses()...)
	if m.CaughtUpMs < in.SinceMs {
		if m.State == mirrorcheck.MirrorCopying && c.Clock.NowMs() < in.SinceMs+patienceMs {
			return "the last records of the fenced source", nil
		}
		losses = append(losses, loss.Named(mirrorcheck.LossRecords, "the source responds, and may have records that the mirror has not copied"))
	}
	return "", refuseLosses(m, losses, in)
}

func refuseLosses(m *mirrorcheck.Mirror, losses []loss.Loss, in mirrorcheck.Wait) *kinesis.Error {
	return operation.CheckLosses(mirrorcheck.OfStream(m.Stream, losses), in.Consent)
}
