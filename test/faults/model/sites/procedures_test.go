package sites

import "slices"

// An action is something that an operator, a producer or a disaster does at a site. It audits its own effects.
type action func(*world, *observedSite)

// A role selects a site by what it was at the start of a procedure.
type role bool

const atPrimary, atSecondary role = true, false

type step struct {
	action action
	at     role
}

func (s step) runFor(w *world, primary *observedSite) {
	if s.at == atPrimary {
		s.action(w, primary)
	} else {
		s.action(w, primary.peer)
	}
}

// A playbook has what a run can draw.
type playbook struct {
	procedures   [][]step
	strayActions []action
}

// failover ends when the primary site has returned from an outage.
var failover = []step{{lose, atPrimary}, {failOver, atSecondary}, {produce, atSecondary}, {bringBack, atPrimary}}

// procedures lists what the operator intends to do.
var procedures = [][]step{
	// Fail over and back.
	slices.Concat(failover, []step{
		{fence, atPrimary},
		{replace, atPrimary},
		{drill, atPrimary},
		{fence, atSecondary},
		{promote, atPrimary},
		{replace, atSecondary},
		{loadSaved, atPrimary},
	}),
	// Lose the secondary site during the failback, and undo the replacement.
	slices.Concat(failover, []step{
		{fence, atPrimary},
		{replace, atPrimary},
		{lose, atSecondary},
		{undoReplace, atPrimary},
		{unfence, atPrimary},
		{bringBack, atSecondary},
		{fence, atSecondary},
		{replace, atSecondary},
	}),
	// Switch sites for maintenance.
	{{fill, atPrimary}, {fence, atPrimary}, {promote, atSecondary}, {produce, atSecondary}, {replace, atPrimary}},
	// Abandon a failover.
	{{failOver, atSecondary}, {produce, atSecondary}, {produce, atPrimary}, {fence, atSecondary}, {replace, atSecondary}},
	// Lose the primary site with its disks.
	{{fill, atPrimary}, {lose, atPrimary}, {failOver, atSecondary}, {rebuild, atPrimary}, {protect, atPrimary}},
	// Change a limit at one site, and apply the fix for the difference.
	{{toggleLimit, atPrimary}, {overfill, atPrimary}, {applyFix, atSecondary}},
}

// strayActions can happen at either site between any two steps.
var strayActions = []action{
	protect, drill, failOver, fence, unfence, replace, promote, undoReplace, loadSaved, applyFix,
	produce, produce, produce, fill, overfill, toggleLimit, toggleProtection, lose, bringBack, bringBack,
}

// withMistakes returns a procedure with skipped, repeated, misdirected, swapped and stray steps.
func (w *world) withMistakes(procedure []step) []step {
	// An early mistake makes the product refuse most later steps, so the mistakes begin at a random step.
	correct := w.plans.IntN(len(procedure))
	steps := slices.Clone(procedure[:correct])
	for _, next := range procedure[correct:] {
		switch w.plans.IntN(12) {
		case 0: // skipped
		case 1:
			steps = append(steps, next, next)
		case 2:
			steps = append(steps, step{next.action, !next.at})
		case 3:
			steps = slices.Insert(steps, max(0, len(steps)-1), next)
		default:
			steps = append(steps, next)
		}
		if oneIn(w.plans, 2) {
			steps = append(steps, step{pick(w.plans, w.playbook.strayActions), role(oneIn(w.plans, 2))})
		}
	}
	return steps
}
