package sites

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// This file has the operator's actions. The product may refuse any of them.

const protectCommand = "mirror create --all --with-settings --role " + proctest.SourceRole

func protect(w *world, s *observedSite)  { w.runMaybeInsisting(s, protectCommand) }
func drill(w *world, s *observedSite)    { w.runMaybeInsisting(s, "mirror promote --all --dry-run") }
func failOver(w *world, s *observedSite) { w.runMaybeInsisting(s, forcedPromotion) }
func fence(w *world, s *observedSite)    { w.run(s, "stream fence --all --stop-consumers") }
func unfence(w *world, s *observedSite)  { w.run(s, "stream unfence --all") }
func promote(w *world, s *observedSite)  { w.runMaybeInsisting(s, plannedPromotion) }

const plannedPromotion, forcedPromotion = "mirror promote --all --yes", "mirror promote --all --force --yes"

func replace(w *world, s *observedSite) {
	dir := fmt.Sprint("diverged-", w.step)
	if oneIn(w.details, 3) {
		dir = "reused"
	}
	w.runMaybeInsisting(s, protectCommand+" --replace --save-diverged "+filepath.Join(w.exports, dir))
}

// repair tries to make a site the protected primary site. Without it, most procedures after a mistake would find no mirror.
func repair(w *world, s *observedSite) {
	bringBack(w, s)
	bringBack(w, s.peer)
	if len(s.writable()) < len(streamNames) {
		unfence(w, s)
	}
	if !s.peer.isMirror(meters) || !s.peer.isMirror(orders) {
		fence(w, s.peer)
		replace(w, s.peer)
	}
}

func undoReplace(w *world, s *observedSite) {
	for _, name := range streamNames {
		w.runMaybeInsisting(s, "stream undelete "+name+" --undo-replace")
	}
}

func loadSaved(w *world, s *observedSite) {
	files, err := filepath.Glob(filepath.Join(w.exports, "*", orders+".jsonl"))
	testkit.Must(w.t, err)
	if len(files) > 0 && s.acceptsPuts(orders) {
		w.run(s, "put "+orders+" "+pick(w.details, files)+" --format export")
	}
}

// suggestion matches a suggested command for the same site, which ends with that site's profile.
var suggestion = regexp.MustCompile(`shardstream ([^;,'\n]+?) --profile site-`)

// applyFix runs one of the commands that `mirror status` prints for each mirror.
func applyFix(w *world, s *observedSite) {
	began := time.Now()
	for _, name := range streamNames {
		if s.isLost || !s.isMirror(name) {
			continue
		}
		s.awaitComparison(name, began)
		fixes := suggestion.FindAllStringSubmatch(s.run("mirror status "+name).Stdout, -1)
		if len(fixes) == 0 {
			continue
		}
		fix := pick(w.details, fixes)[1]
		if strings.HasPrefix(fix, "mirror promote") {
			fix += " --yes"
		}
		w.run(s, fix)
	}
}

const limitCommand = "stream retention " + meters + " --yes --max-size "

// toggleLimit sets or removes the size limit deliberately, for which it lifts any deletion protection.
func toggleLimit(w *world, s *observedSite) {
	switch current := s.live[meters]; {
	case current == nil:
	case current.MaxBytes > 0:
		w.run(s, limitCommand+"off")
	case current.Protected:
		w.run(s, "stream unprotect "+meters)
		w.run(s, fmt.Sprint(limitCommand, sizeLimit))
		w.run(s, "stream protect "+meters)
	default:
		w.run(s, fmt.Sprint(limitCommand, sizeLimit))
	}
}

func toggleProtection(w *world, s *observedSite) {
	name := pick(w.details, streamNames)
	if current := s.live[name]; current != nil && current.Protected {
		w.run(s, "stream unprotect "+name)
	} else {
		w.run(s, "stream protect "+name)
	}
}

// runMaybeInsisting runs a command. If that stops at a loss, the operator usually accepts the loss.
func (w *world) runMaybeInsisting(s *observedSite, command string) {
	reconsiders, insists := oneIn(w.details, 3), !oneIn(w.details, 4)
	refusal := w.runAfter("", s, command).Stderr
	if override := proctest.LossOverride(refusal); override != "" && (insists || !reconsiders) {
		w.runAfter(refusal, s, command+" --yes "+override)
	}
}

// run runs a command unless the site is lost, audits its effects, and reports whether it has succeeded.
func (w *world) run(s *observedSite, command string) bool {
	return w.runAfter("", s, command).Status == 0
}

// runAfter is like run, but returns the result. The command accepts the losses of the refusal, if that is not empty.
func (w *world) runAfter(refusal string, s *observedSite, command string) result {
	if s.isLost {
		return result{Status: 1}
	}
	w.begin("%s$ %s", s.name, command)
	r := s.run(command)
	w.note(r.Stderr)
	if r.Status != 0 {
		w.note(fmt.Sprint("exit status ", r.Status))
	}
	if r.Status != 0 && r.Status != 1 {
		w.t.Fatalf("%s is invalid, has crashed or has timed out: %s", w.event, r.Stderr)
	}
	w.accepted = consent{s, refusal}
	w.audit(r)
	w.accepted = consent{}
	return r
}
