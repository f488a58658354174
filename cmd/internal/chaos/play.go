package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"golang.org/x/sync/errgroup"

	"shardstream/admin/lag"
	"shardstream/cmd/internal/sdk"
	"shardstream/gateway/api/operation/faults"
	"shardstream/internal/wait"
)

// Played is a step that has been carried out or skipped.
type Played struct {
	Step
	Text    string `json:"text"`
	Skipped bool   `json:"skipped,omitempty"`
	ID      int    `json:"id,omitempty"` // of the fault
}

// Result says what a Player has done.
type Result struct {
	Steps []Played `json:"steps"`
	// Calls has the calls that the faults of each kind have affected, and the numbers of splits and merges.
	Calls map[faults.Kind]int64 `json:"calls"`
}

// Player plays one schedule.
type Player struct {
	Client *kinesis.Client
	Stream *sdk.Stream
	Report func(Played) // gets one step at a time

	mu     sync.Mutex
	result Result
}

// Play returns after length at the earliest. It ends its faults even after an error, or when ctx ends.
func (p *Player) Play(ctx context.Context, steps []Step, length time.Duration) (Result, error) {
	p.result = Result{Steps: []Played{}, Calls: make(map[faults.Kind]int64)}
	start := time.Now()
	tracks, playing := errgroup.WithContext(ctx)
	// Reshards and the search for tables need the brokers, so they can take long. They must not delay the other faults.
	playTrack := func(belongs func(Step) bool, play func(context.Context, Step) error) {
		tracks.Go(func() error {
			for _, step := range steps {
				if !belongs(step) {
					continue
				}
				if err := wait.For(playing, time.Duration(step.AtMs)*time.Millisecond-time.Since(start)); err != nil {
					return err
				}
				if err := play(playing, step); err != nil {
					return fmt.Errorf("%s: %w", step.Kind, err)
				}
			}
			return wait.For(playing, length-time.Since(start))
		})
	}
	isOfTables := func(s Step) bool { return s.Kind == faults.LeaseErrors }
	playTrack(Step.isReshard, p.reshard)
	playTrack(isOfTables, p.injectIntoTables)
	playTrack(func(s Step) bool { return !s.isReshard() && !isOfTables(s) }, p.inject)
	err := tracks.Wait()
	if failed := p.finish(context.WithoutCancel(ctx)); failed != nil {
		err = errors.Join(err, fmt.Errorf("can't end and count the faults: %w", failed))
	}
	return p.result, err
}

func (p *Player) note(step Played) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.result.Steps = append(p.result.Steps, step)
	if step.isReshard() && !step.Skipped {
		p.result.Calls[step.Kind]++
	}
	p.Report(step)
}

func (p *Player) skip(step Step, why string) {
	p.note(Played{Step: step, Text: "skipped: " + why, Skipped: true})
}

func (p *Player) inject(ctx context.Context, step Step) error {
	var f faults.Fault
	// An interruption must not hide a fault from finish.
	if err := sdk.CallConsole(context.WithoutCancel(ctx), p.Client, http.MethodPost, "faults", step.Spec, &f); err != nil {
		return err
	}
	p.note(Played{Step: step, Text: fmt.Sprintf("%s for %v", f.Text, time.Duration(*step.DurationMs)*time.Millisecond), ID: f.ID})
	return nil
}

// injectIntoTables plays a step for the lease table of each application that reads the stream.
func (p *Player) injectIntoTables(ctx context.Context, step Step) error {
	var found struct {
		Consumers []struct {
			Name string
			Kind lag.Kind
		}
	}
	throughNodeFaults := sdk.Poll{Interval: time.Second, GiveUpAfter: 30 * time.Second, Reached: true, Warn: func(string) {}}
	err := throughNodeFaults.Run(ctx, func() (bool, error) {
		return true, sdk.CallConsole(ctx, p.Client, http.MethodGet, "consumers?stream="+url.QueryEscape(step.Stream), nil, &found)
	})
	if err != nil {
		return err
	}
	var tables []string
	for _, consumer := range found.Consumers {
		table, _, _ := strings.Cut(consumer.Name, "/")
		if consumer.Kind.IsApplication() && !slices.Contains(tables, table) {
			tables = append(tables, table)
		}
	}
	if len(tables) == 0 {
		p.skip(step, "found no lease table with checkpoints of "+step.Stream)
	}
	step.Stream = ""
	for _, step.Table = range tables {
		if err := p.inject(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// finish ends the player's faults, and adds up their counts.
func (p *Player) finish(ctx context.Context) error {
	var status faults.Status
	if err := sdk.CallConsole(ctx, p.Client, http.MethodGet, "faults", nil, &status); err != nil {
		return err
	}
	isOwn := func(f faults.Fault) bool {
		return slices.ContainsFunc(p.result.Steps, func(s Played) bool { return s.ID == f.ID })
	}
	for _, f := range slices.Concat(status.Ended, status.Faults) {
		if !isOwn(f) {
			continue
		}
		p.result.Calls[f.Kind] += f.Calls
		if f.EndedMs != 0 {
			continue
		}
		if err := sdk.CallConsole(ctx, p.Client, http.MethodDelete, fmt.Sprint("faults/", f.ID), nil, new(struct{})); err != nil {
			return err
		}
	}
	return nil
}
