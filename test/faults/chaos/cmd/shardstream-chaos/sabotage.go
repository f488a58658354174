//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"shardstream/test/faults/chaos/run"
	"shardstream/test/faults/chaos/saboteur"
	"shardstream/test/harness/mutants"
)

// maxUndetected is how long a saboteur may stay undetected.
const maxUndetected = 15 * time.Minute

// listSaboteurs prints the name, the fingerprint and the missing rule of each saboteur.
func listSaboteurs(ctx context.Context) error {
	root, err := repositoryRoot(ctx)
	if err != nil {
		return err
	}
	sources, err := mutants.ListSources(root)
	if err != nil {
		return err
	}
	for _, s := range saboteur.All() {
		fingerprint, err := sources.Fingerprint(s.Mutant, "test/faults/chaos/cmd/shardstream-chaos", "test/faults/chaos/powerfs/cmd/powerfs")
		if err != nil {
			return err
		}
		fmt.Printf("%-28s %s %s\n", s.Name, fingerprint, s.Rule)
	}
	return nil
}

// sabotage runs the nemeses of each saboteur until an episode fails. failed is true if a saboteur
// stays undetected.
func (o options) sabotage(ctx context.Context, cfg run.Config) (failed bool, err error) {
	var table strings.Builder
	table.WriteString("| saboteur | missing rule | detected by | check | after | episodes |\n| --- | --- | --- | --- | ---: | ---: |\n")
	for _, s := range saboteur.All() {
		if o.saboteurs != "all" && !slices.Contains(strings.Split(o.saboteurs, ","), s.Name) {
			continue
		}
		s.Edits = slices.Concat(s.Edits, run.SetClocks.Edits)
		if cfg.Program, err = o.buildMutant(ctx, s.Mutant); err != nil {
			return false, err
		}
		cfg.Clocks = cfg.Program
		cfg.Queues, cfg.Leases = o.queues || s.NeedsQueue(), o.leases || s.NeedsLeases()
		cfg.Acknowledge = cmp.Or(s.NeedsAcknowledge(), o.acknowledge)
		cfg.Dir, cfg.Healing = filepath.Join(o.dir, s.Name), 40*time.Second
		line, caught, err := o.catch(ctx, cfg, s)
		if err != nil {
			return false, err
		}
		failed = failed || !caught
		fmt.Println(line)
		table.WriteString(line + "\n")
	}
	fmt.Print("\n", table.String())
	return failed, nil
}

func (o options) catch(ctx context.Context, cfg run.Config, s saboteur.Saboteur) (line string, caught bool, err error) {
	started := time.Now()
	for i := 0; time.Since(started) < maxUndetected && ctx.Err() == nil; i++ {
		n, ok := nemesis(s.Nemeses[i%len(s.Nemeses)])
		if !ok {
			return "", false, fmt.Errorf("%s: there is no nemesis %q", s.Name, s.Nemeses[i%len(s.Nemeses)])
		}
		r, err := run.Episode(ctx, cfg, n, o.seed+uint64(i))
		if err := errors.Join(err, ctx.Err()); err != nil {
			return "", false, err
		}
		printResult(r)
		if r.OK() || s.NeedsVerdict() && r.Counts[run.Verdict] == 0 {
			continue
		}
		var checks []string
		for _, check := range slices.Sorted(maps.Keys(r.Counts)) {
			checks = append(checks, fmt.Sprintf("%s (%d)", check, r.Counts[check]))
		}
		if len(r.Complaints) > 0 {
			checks = append(checks, "answers that no client should get")
		}
		if len(r.Problems) > 0 {
			checks = append(checks, "the cluster does not heal")
		}
		check := strings.Join(checks, ", ")
		return fmt.Sprintf("| %s | %s | %s, seed %d, %s | %s | %s | %d |", s.Name, s.Rule, n.Name, r.Seed, r.Settings, check, time.Since(started).Round(time.Second), i+1), true, nil
	}
	return fmt.Sprintf("| %s | %s | NOT DETECTED | | %s | |", s.Name, s.Rule, time.Since(started).Round(time.Second)), false, nil
}

func nemesis(name string) (run.Nemesis, bool) {
	for _, n := range run.Nemeses() {
		if n.Name == name {
			return n, true
		}
	}
	return run.Nemesis{}, false
}
