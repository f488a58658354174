package mirrorcheck

import (
	"fmt"

	pb "shardstream/proto/shardstream/v1"
)

// Carried describes a standby's carried position. In a failback, a mirror replaces a stream and takes over its consumers as
// standbys. Unless such a standby follows a counterpart at the source, it keeps the position that it had in the replaced stream.
// Carried says how much of that position the mirror has found in its copy.
type Carried string

const (
	CarriedPending  Carried = "pending" // the copy may not have reached that position yet
	CarriedComplete Carried = "complete"
	CarriedPartial  Carried = "partial" // the standby may begin before records that it had finished
)

func carriedOf(p *pb.CarriedPosition) Carried {
	switch {
	case p == nil:
		return ""
	case !p.Located:
		return CarriedPending
	case p.Partial:
		return CarriedPartial
	}
	return CarriedComplete
}

// Text returns the state as a predicate of the standby.
func (c Carried) Text() string {
	const position = "its position from before the replacement"
	switch c {
	case CarriedPending:
		return "waits for the copy to reach " + position
	case CarriedPartial:
		return "has only a part of " + position
	}
	return "has " + position
}

// carriedRisk is positionRisk for a standby with a carried position.
func (s MirrorStandby) carriedRisk() Risk {
	r := Risk{Effect: RiskRepeats, What: "some finished work of " + s.Title() + ", which " + s.Carried.Text()}
	switch {
	case s.Counterpart != CounterpartMissing:
		r.What = "any work that the source has done for " + s.Title() + ", which " + s.Carried.Text()
		if s.Error != "" {
			r.What += ": " + s.Error
		}
	case s.Carried == CarriedPending:
		r.catchesUp = true
	case s.Carried == CarriedPartial:
		r.What += s.withoutCounterpartFix()
	default:
		r.Effect, r.Routine, r.Unverified = RiskUnknown, true, true
		r.What = "whether " + s.Title() + " should resume, because the source does not have it. If you deleted it there, delete it here too. " +
			"Otherwise accept this: it " + s.Carried.Text()
	}
	return r
}

// withoutCounterpartFix returns the end of a risk's text for a standby whose counterpart is missing.
func (s MirrorStandby) withoutCounterpartFix() string {
	return fmt.Sprintf("; to choose its position, create the %s at the source with --from, or delete the standby and create it after the promotion", s.Kind)
}
