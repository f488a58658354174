package health

import (
	"fmt"

	"shardstream/admin/lag"
	"shardstream/internal/text"
	"shardstream/metadata"
)

// streamRestores reports the streams whose restore has not ended, and those whose deliveries are paused since. The brokers
// can't tell a running restore from an abandoned one, which keeps its disk space.
func (x *examiner) streamRestores() {
	for s := range x.v.Meta.StreamsAfter("") {
		switch r := s.Restore; {
		case r == nil || metadata.IsDeleted(s.Stream):
		case metadata.IsRestoring(s.Stream):
			do := fmt.Sprintf("if 'shardstream stream restore' no longer runs, repeat it to continue, or run 'shardstream stream delete %s'", s.Name)
			x.noteTopic("backup", do, "stream %s is not readable yet: its restore of %s from the backup %s began at %s",
				s.Name, text.Plural(r.Records, "record"), r.From.GetName(), text.Time(r.BeganMs))
		case r.Paused:
			if paused := x.v.Meta.Deliveries(s); len(paused) > 0 {
				stalled := Consumer{Kind: lag.Kind(paused[0].Kind), Reason: lag.Stalled}
				do := "run 'shardstream cluster resume-deliveries --stream " + s.Name + "' before their records expire"
				x.noteOn(stalled, do, "the mappings, queues and channels of stream "+s.Name+" are paused since its restore")
			}
		}
	}
}
