package use

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/api/operation/faults"
)

// FaultCmd is `shardstream fault`. A subcommand that injects a fault has the name of the fault's kind.
type FaultCmd struct {
	Chaos           faultChaosCmd   `cmd:"" help:"Play a random mix of all faults in a stream, with splits and merges."`
	Throttle        apiFaultCmd     `cmd:"" help:"Throttle a stream's puts and all its readers, with errors such as ProvisionedThroughputExceededException."`
	InternalError   apiFaultCmd     `cmd:"" help:"Fail a stream's puts and all its readers with InternalFailure."`
	ExpiredIterator apiFaultCmd     `cmd:"" help:"Fail a stream's gets with ExpiredIteratorException."`
	LostResponse    apiFaultCmd     `cmd:"" help:"Store a stream's puts, and then fail them. A retry stores the records again."`
	Redeliver       apiFaultCmd     `cmd:"" help:"Deliver records again that a queue's worker or a mapping's function has finished."`
	Latency         latencyFaultCmd `cmd:"" help:"Delay a stream's calls, and the events of its subscriptions."`
	Disconnect      apiFaultCmd     `cmd:"" help:"End a stream's subscriptions early."`
	LeaseErrors     leaseFaultCmd   `cmd:"" help:"Fail the calls to a lease table with InternalServerError, so that KCL workers lose their leases."`
	Kill            nodeFaultCmd    `cmd:"" help:"Kill a node of the playground. It starts again when the fault ends."`
	Pause           nodeFaultCmd    `cmd:"" help:"Pause a node of the playground, like a frozen machine."`
	CutOff          nodeFaultCmd    `cmd:"" help:"Stop all traffic to and from a node of the playground."`
	Slow            slowFaultCmd    `cmd:"" help:"Delay what a node of the playground sends."`
	List            faultListCmd    `cmd:"" help:"List the active and ended faults, and how many calls each has affected."`
	Clear           faultClearCmd   `cmd:"" help:"End one fault, or all."`
}

func (FaultCmd) Help() string {
	return `Shows how your application behaves when Kinesis fails. A fault ends after a minute, unless you give --for.
API faults work in 'dev', in the playground, and at a gateway with --allow-faults. They affect only that gateway.
Node faults need 'shardstream playground'. The command signs with the usual AWS credentials, and needs an unrestricted key.

Examples:
  shardstream fault chaos orders --seed 7         # does the application survive everything?
  shardstream fault lost-response orders          # does the consumer ignore duplicates?
  shardstream fault throttle orders --rate 0.2    # does the producer resend failed records?
  shardstream fault expired-iterator orders       # does the consumer get a new iterator?
  shardstream fault kill node-2 --for 20s         # do puts go on?
  shardstream fault slow node-1 --delay 200ms     # are the timeouts long enough?
  shardstream fault list
  shardstream fault clear`
}

type injectFlags struct {
	For time.Duration `default:"1m" env:"-" help:"How long the fault lasts. With 0, it lasts until you clear it."`
	connect.EndpointFlags
	cli.JSONFlag
}

func (f injectFlags) inject(e *cli.Env, command *kong.Context, spec faults.Spec) error {
	if f.For != 0 && f.For < time.Millisecond {
		return cli.Usagef("--for %v: want a time such as 30s, or 0 for no end", f.For)
	}
	spec.Kind, spec.DurationMs = faults.Kind(command.Selected().Name), new(f.For.Milliseconds())
	var fault faults.Fault
	if err := f.CallConsole(e, http.MethodPost, "faults", spec, &fault); err != nil {
		return err
	}
	line := fault.Text
	if f.For > 0 {
		line += " for " + f.For.String()
	}
	return f.Printf(e, fault, "%s; to end it now: shardstream fault clear %d", line, fault.ID)
}

type apiFaultCmd struct {
	StreamName string  `arg:"" name:"stream" help:"Name or ARN of the stream."`
	Rate       float64 `default:"0.5" env:"-" help:"Share of the calls, events or deliveries that the fault affects, above 0 and at most 1. In PutRecords, throttle and internal-error fail each record on its own."`
	injectFlags
}

func (c *apiFaultCmd) Run(e *cli.Env, command *kong.Context) error {
	name, err := c.ResolveStream(e, c.StreamName)
	if err != nil {
		return err
	}
	return c.inject(e, command, faults.Spec{Stream: name, Rate: c.Rate})
}

type latencyFaultCmd struct {
	StreamName string        `arg:"" name:"stream" help:"Name or ARN of the stream."`
	Delay      time.Duration `default:"500ms" env:"-" help:"How long a call waits, at most 5s."`
	Rate       float64       `default:"1" env:"-" help:"Share of the calls that wait, above 0 and at most 1."`
	injectFlags
}

func (c *latencyFaultCmd) Run(e *cli.Env, command *kong.Context) error {
	name, err := c.ResolveStream(e, c.StreamName)
	if err != nil {
		return err
	}
	return c.inject(e, command, faults.Spec{Stream: name, Rate: c.Rate, DelayMs: c.Delay.Milliseconds()})
}

type leaseFaultCmd struct {
	Table string  `arg:"" help:"Name of the lease table, which is usually the application's name. It need not exist yet."`
	Rate  float64 `default:"1" env:"-" help:"Share of the calls that fail, above 0 and at most 1. SDKs retry them, so a low rate costs no lease."`
	injectFlags
}

func (c *leaseFaultCmd) Run(e *cli.Env, command *kong.Context) error {
	return c.inject(e, command, faults.Spec{Table: c.Table, Rate: c.Rate})
}

type nodeFaultCmd struct {
	Node string `arg:"" help:"Name of the node, such as node-2. The fault replaces the node's previous fault."`
	injectFlags
}

func (c *nodeFaultCmd) Run(e *cli.Env, command *kong.Context) error {
	return c.inject(e, command, faults.Spec{Node: c.Node})
}

type slowFaultCmd struct {
	Delay time.Duration `default:"100ms" env:"-" help:"How long the node waits before each write to a connection, at most 5s."`
	nodeFaultCmd
}

func (c *slowFaultCmd) Run(e *cli.Env, command *kong.Context) error {
	return c.inject(e, command, faults.Spec{Node: c.Node, DelayMs: c.Delay.Milliseconds()})
}

type faultListCmd struct {
	connect.EndpointFlags
	cli.JSONFlag
}

func (c *faultListCmd) Run(e *cli.Env) error {
	var status faults.Status
	if err := c.CallConsole(e, http.MethodGet, "faults", nil, &status); err != nil {
		return err
	}
	return c.Print(e, status, func(table io.Writer) {
		if len(status.Faults) == 0 {
			fmt.Fprintln(table, "no fault is active")
		}
		all := slices.Concat(status.Ended, status.Faults)
		if len(all) > 0 {
			fmt.Fprintln(table, "ID\tFAULT\tENDS\tCALLS")
		}
		for _, f := range all {
			calls := fmt.Sprint(f.Calls)
			if status.Ended == nil { // a gateway that keeps no ended faults counts no calls either
				calls = "-"
			}
			fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", f.ID, f.Text, faultEnd(f, status.AtMs), calls)
		}
	})
}

func faultEnd(f faults.Fault, nowMs int64) string {
	switch {
	case f.EndedMs != 0:
		return "ended"
	case f.EndsMs == 0:
		return "when cleared"
	}
	return "in " + (time.Duration(f.EndsMs-nowMs) * time.Millisecond).Round(time.Second).String()
}

type faultClearCmd struct {
	ID *int `arg:"" optional:"" help:"Id from 'shardstream fault list' (default: all faults)."`
	connect.EndpointFlags
	cli.JSONFlag
}

func (c *faultClearCmd) Run(e *cli.Env) error {
	path := "faults"
	if c.ID != nil {
		path = fmt.Sprint("faults/", *c.ID)
	}
	var answer struct {
		Ended []faults.Fault `json:"ended"`
	}
	if err := c.CallConsole(e, http.MethodDelete, path, nil, &answer); err != nil {
		return err
	}
	return c.Print(e, answer, func(w io.Writer) {
		if len(answer.Ended) == 0 {
			fmt.Fprintln(w, "found no fault to end")
		}
		for _, f := range answer.Ended {
			fmt.Fprintln(w, "ended:", f.Text)
		}
	})
}
