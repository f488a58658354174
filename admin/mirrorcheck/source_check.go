package mirrorcheck

import (
	"fmt"

	"shardstream/internal/loss"
	words "shardstream/internal/text"
)

// usualTrimmedPercent is the share of its source's records that a healthy mirror may lack while both sites delete old
// records. A size limit keeps between 90 % and 100 % of its bytes, and each site has its own batches and times of trims.
const usualTrimmedPercent = 20

// SourceCheck is what a gateway finds when it calls a mirror's source for a drill or a promotion.
type SourceCheck struct {
	// Error says why the other fields may be incomplete.
	Error string `json:"error,omitempty"`
	// Responds means that a probe has not found the source lost, even if Error is set.
	Responds bool `json:"responds,omitempty"`
	// Gone means that a probe has found the source's site without the stream.
	Gone bool `json:"gone,omitempty"`
	// Unfenced means that the source is a stream that accepts puts, as far as it tells.
	Unfenced bool `json:"unfenced,omitempty"`
	// CannotFence means that the source is not a Shardstream cluster. It always counts as unfenced.
	CannotFence bool `json:"cannotFence,omitempty"`
	// ConsumersRun means that the source is fenced, but that the counterparts of standby consumers still deliver.
	ConsumersRun bool            `json:"consumersRun,omitempty"`
	Trimmed      TrimmedRecords  `json:"trimmed,omitzero"`
	Coverage     *MirrorCoverage `json:"coverage,omitempty"` // from a new listing, if the mirror's status has a coverage
	// OmitsBeforeMs is set if the source may have earlier records that the operator has chosen not to keep in the mirror.
	OmitsBeforeMs int64 `json:"omitsBeforeMs,omitempty"`
}

// IsLost reports whether a probe has found the source, or one of its shards, unavailable.
func (c SourceCheck) IsLost() bool { return c.Error != "" && !c.Responds }

// TrimmedRecords describes the records that a trim or the size limit has deleted from a mirror, and that its source still has.
type TrimmedRecords struct {
	Records uint64 `json:"records"`
	Kept    uint64 `json:"kept"` // the records that the mirror has
	// SourceDeletes means that the source has deleted old records too, and by its size limit if the mirror has.
	SourceDeletes bool `json:"sourceDeletes,omitempty"`
	// Deliberate means that an operator has trimmed a mirror that does not protect a whole site.
	Deliberate bool `json:"deliberate,omitempty"`
}

func (t TrimmedRecords) isUsual() bool {
	isSmallShare := t.Records*100 <= (t.Records+t.Kept)*usualTrimmedPercent
	return t.Deliberate || (t.SourceDeletes && isSmallShare)
}

// Risks returns the risks that the check has found, apart from those of the coverage.
func (c SourceCheck) Risks() (risks []Risk) {
	if t := c.Trimmed; t.Records > 0 {
		what := fmt.Sprintf("the source's oldest %s, which a trim or the size limit has deleted from the mirror", words.Plural(t.Records, "record"))
		if !t.isUsual() {
			what += ": trim the source too, or see 'Trims and size limits' in the manual's page on mirrors"
		}
		risks = append(risks, Risk{Effect: RiskLoses, What: what, Records: t.Records, Routine: t.isUsual()})
	}
	if c.Error != "" {
		what := "the source's oldest records, fence and new streams: " + c.Error
		risks = append(risks, Risk{Effect: RiskUnknown, What: what, Routine: true, Unverified: true})
	}
	return risks
}

// Losses returns the reasons to refuse a promotion. They include a missing fence, which is usual during a drill.
func (c SourceCheck) Losses() []loss.Loss {
	const fix = "Run 'shardstream stream fence NAME --stop-consumers --endpoint SOURCE_URL'"
	losses := lossesOf(c.Risks())
	switch {
	case c.CannotFence:
		losses = append(losses, loss.Named(LossUnfenced, "the source responds and can't be fenced, so any records that it still accepts stay there. "+
			"Stop its producers, and deny their puts"))
	case c.Unfenced:
		losses = append(losses, loss.Named(LossUnfenced, "the source responds and is not fenced, so both sites would accept puts and run their consumers. "+fix))
	case c.ConsumersRun:
		losses = append(losses, loss.Named(LossDuplicates, "the source's fence does not stop its consumers, so both sites can deliver the same records. "+fix))
	}
	return losses
}

// Notes returns the old records that a promotion leaves at the source, and that are no loss.
func (c SourceCheck) Notes() (notes []string) {
	for _, r := range c.Risks() {
		if !r.IsLoss() {
			notes = append(notes, r.String())
		}
	}
	if c.OmitsBeforeMs != 0 {
		notes = append(notes, "the mirror begins at "+words.Time(c.OmitsBeforeMs)+", so any earlier records stay at the source")
	}
	return notes
}
