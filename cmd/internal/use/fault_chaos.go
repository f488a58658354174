package use

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"shardstream/cmd/internal/chaos"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/api/operation/faults"
)

type faultChaosCmd struct {
	StreamName string  `arg:"" name:"stream" help:"Name or ARN of the stream."`
	Seed       *uint32 `env:"-" placeholder:"N" help:"The same seed and --for give the same schedule (default: a random seed)."`
	// The upper limit of For keeps a schedule shorter than the gateway's list of ended faults, from which the report takes its
	// counts.
	For            time.Duration `default:"1m" env:"-" want:"1s to 1h" help:"How long the schedule lasts."`
	ExitWithParent bool          `env:"-" help:"End the faults and stop when the process that started this one ends, even if it is killed."`
	connect.EndpointFlags
	cli.JSONFlag
}

func (faultChaosCmd) Help() string {
	return `Plays each kind of fault once a minute, or once in a shorter run, with a random order and strength. It also splits and merges
the shards of a provisioned stream, fails the lease tables of the stream's applications, and breaks one node at a time in the playground.
It prints each step, and at the end how many calls each kind has affected. Run your application meanwhile.
An interrupted run ends its faults. Those of a killed run end on their own within 15 seconds.

Examples:
  shardstream fault chaos orders --seed 7
  shardstream fault chaos orders --seed 7 --for 10s --json | jq .calls`
}

func (c *faultChaosCmd) Run(e *cli.Env) error {
	client, err := c.Client(e.Ctx)
	if err != nil {
		return err
	}
	var status faults.Status
	if err := sdk.CallConsole(e.Ctx, client, http.MethodGet, "faults", nil, &status); err != nil {
		return err
	}
	if !status.Allowed {
		return errors.New("this gateway allows no faults: start it with --allow-faults, or use 'shardstream playground'")
	}
	s, err := sdk.FindStream(e.Ctx, client, c.StreamName)
	if err != nil {
		return err
	}
	seed := rand.Uint32N(1_000_000)
	if c.Seed != nil {
		seed = *c.Seed
	}
	notes := c.Notes(e)
	fmt.Fprintf(notes, "chaos in %s for %v, with --seed %d\n", *s.StreamName, c.For, seed)
	player := chaos.Player{Client: client, Stream: s, Report: func(step chaos.Played) {
		fmt.Fprintf(notes, "%6.1fs  %-16s  %s\n", float64(step.AtMs)/1000, step.Kind, step.Text)
	}}
	ctx, stop := context.WithCancel(e.Ctx)
	defer stop()
	if c.ExitWithParent {
		e.StopWithParent(stop)
	}
	result, err := player.Play(ctx, chaos.Plan(seed, c.For, *s.StreamName, status.Nodes), c.For)
	if err != nil {
		return err
	}
	report := struct {
		Seed uint32 `json:"seed"`
		chaos.Result
	}{seed, result}
	return c.Print(e, report, func(table io.Writer) {
		fmt.Fprintln(table, "\nKIND\tCALLS")
		for _, kind := range slices.Sorted(maps.Keys(result.Calls)) {
			fmt.Fprintf(table, "%s\t%d\n", kind, result.Calls[kind])
		}
	})
}
