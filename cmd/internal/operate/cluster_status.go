package operate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"shardstream/admin/health"
	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/internal/mtls"
	"shardstream/internal/text"
)

type clusterStatusCmd struct {
	connect.BrokerFlags
	JSON     bool          `name:"json" help:"Print JSON, with --watch one object per line."`
	Watch    bool          `help:"Repeat until Ctrl-C."`
	Interval time.Duration `default:"1s" want:"more than 0" help:"Time between two checks with --watch (${default})."`

	Consumers bool `env:"-" help:"Measure the consumers now, and exit with 1 if a consumer or a mirror needs attention."`
}

func (clusterStatusCmd) Help() string {
	return `Reads the metadata from one broker, asks every node about itself, and prints what is wrong and what to do about it.
The exit status is 0 if the cluster is healthy, and 1 if it is not or if no broker responds.
A consumer that is stalled, loses records or is about to is reported as a note. It changes the exit status only with --consumers.
A mirror that withholds its records makes the cluster unhealthy.

Examples:
  shardstream cluster status
  shardstream cluster status --broker 10.0.0.1:7070,10.0.0.2:7070
  shardstream cluster status --watch
  shardstream cluster status --json | jq -r '.findings[].what'`
}

func (c *clusterStatusCmd) Run(e *cli.Env) error {
	if !c.Watch {
		return c.once(e)
	}
	clear := ""
	if text.IsTerminal(e.Stdout) && !c.JSON {
		clear = "\x1b[H\x1b[2J"
	}
	ticker := time.NewTicker(c.Interval)
	defer ticker.Stop()
	for {
		v, err := c.view(e)
		if e.Ctx.Err() != nil {
			return nil
		}
		fmt.Fprint(e.Stdout, clear)
		switch {
		case err != nil && c.JSON:
			err = cli.PrintLine(e.Stdout, map[string]any{
				"healthy": false, "findings": []health.Finding{
					{Severity: health.Critical, What: err.Error(), Do: "name running brokers with --broker"},
				},
			})
		case err != nil:
			_, err = fmt.Fprintf(e.Stdout, "%s  %v\n", time.Now().Format(time.TimeOnly), e.Advice(err.Error()))
		case c.JSON:
			err = cli.PrintLine(e.Stdout, health.StatusOf(v, health.Examine(v)))
		default:
			fmt.Fprintln(e.Stdout, time.Now().Format(time.TimeOnly))
			err = printStatus(e.Report(), v, health.Examine(v))
		}
		if err != nil {
			return err // stdout is gone
		}
		select {
		case <-e.Ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

func (c *clusterStatusCmd) view(e *cli.Env) (*health.View, error) {
	v, err := c.FetchViewAndStatus(e.Ctx, true)
	if err == nil && c.Consumers {
		cluster, disconnect := v.Connect()
		defer disconnect()
		// An error only means that the list lacks the KCL applications. Any other consumer reports a failure in its Problem
		// field.
		v.Consumers, _ = cluster.Measure(e.Ctx, lag.Filter{})
		v.Mirrors = mirrorcheck.Mirrors(e.Ctx, cluster)
	}
	return v, err
}

func (c *clusterStatusCmd) once(e *cli.Env) error {
	v, err := c.view(e)
	if err != nil {
		return err
	}
	h := health.Examine(v)
	if c.JSON {
		err = cli.PrintJSON(e.Stdout, health.StatusOf(v, h))
	} else {
		err = printStatus(e.Report(), v, h)
	}
	failsForConsumers := c.Consumers && (h.ConsumersInTrouble() || h.ConsumersUnknown())
	if err == nil && (!h.Healthy() || failsForConsumers) {
		err = cli.ErrReported
	}
	return err
}

// printStatus prints text: first the verdict, then what to do, then the figures.
func printStatus(w io.Writer, v *health.View, h *health.Report) error {
	r := health.StatusOf(v, h)
	verdict := "healthy"
	if !r.Healthy {
		verdict = "NOT HEALTHY"
	}
	fmt.Fprintf(w, "cluster %s: %s\n", r.Cluster, verdict) // scripts match this whole line
	if r.Healthy && h.ConsumersInTrouble() {
		fmt.Fprintln(w, "healthy, but CONSUMERS NEED ATTENTION")
	}
	for _, f := range r.Findings {
		// Advice adds this command's connection flags to the commands in a text. A consumer's finding can quote the output of a
		// user's function, which must stay as it is.
		if f.Consumer == nil {
			f.What = cli.Advice(w, f.What)
		}
		fmt.Fprintf(w, "\n  %-8s  %s\n", f.Severity, f.What)
		if f.Do != "" {
			fmt.Fprintf(w, "  %-8s  %s\n", "  do", cli.Advice(w, f.Do))
		}
	}
	voters := cli.Dash(strings.Join(r.Raft.Voters, ", "))
	if len(r.Raft.Nonvoters) > 0 {
		voters += ", nonvoters " + strings.Join(r.Raft.Nonvoters, ", ")
	}
	fmt.Fprintf(w, "\nmetadata: leader %s, term %d, voters %s\n", cli.Dash(r.Raft.Leader), r.Raft.Term, voters)
	fmt.Fprintf(w, "tls:      %s\n", tlsSummary(r.Nodes))
	fmt.Fprintf(w, "puts:     %s\n", acknowledgeSummary(r.Nodes))
	if r.Archive != "" {
		fmt.Fprintf(w, "archive:  %s\n", r.Archive)
		if v.Meta.Cluster.GetOriginId() != "" {
			fmt.Fprintf(w, "          of earlier clusters, this cluster needs %s\n", cmp.Or(strings.Join(r.EarlierChunks, " and "), "no chunks"))
		}
	}
	if r.Upgrade != nil {
		fmt.Fprintf(w, "update:   %s\n", r.Upgrade.Summary())
		printRollback(w, *r.Upgrade)
	}
	if r.Leaders != nil {
		fmt.Fprintf(w, "leaders:  %s\n", strings.ReplaceAll(r.Leaders.Summary, "; ", ";\n          "))
	}
	if lines := gatewayLines(r); len(lines) > 0 {
		fmt.Fprintf(w, "gateways: %s\n", strings.Join(lines, "\n          "))
	}
	if lines := diskLines(r); len(lines) > 0 {
		fmt.Fprintf(w, "disks:    %s\n", strings.Join(lines, "\n          "))
	}
	fmt.Fprintf(w, "backups:  %s\n", cmp.Or(strings.Join(backupLines(r), "\n          "), "none"))
	fmt.Fprintf(w, "shards:   %d in %s; %d offline, %d below min-in-sync, %d under-replicated\n\n", r.Shards.Total,
		text.Plural(r.Streams, "stream"), r.Shards.Offline, r.Shards.BelowMinInSync, r.Shards.UnderReplicated)
	table := cli.NewTable(w)
	// endRow adds the last column, which only a cluster with an archive has.
	endRow := func(archive string) {
		if r.Archive != "" {
			fmt.Fprint(table, "\t", archive)
		}
		fmt.Fprintln(table)
	}
	fmt.Fprint(table, "NODE\tSTATE\tANSWERS\tRAFT\tLEADS\tIN SYNC\tREPLICAS\tDISK FREE\tUP\tZONE\tADDRESS\tVERSION")
	endRow("ARCHIVE")
	for _, n := range r.Nodes {
		answers, free, up := "yes", text.Bytes(max(0, n.DiskFree)), age(n.StartedMs)
		if !n.Reachable {
			answers, free, up = "NO", "-", "-"
		}
		if n.Maintenance {
			n.State += ", maintenance"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\t%s\t%s\t%s\t%s", n.Node, n.State, answers, cli.Dash(n.RaftRole),
			n.Leads, n.InSync, n.Replicas, free, up, cli.Dash(n.Zone), cli.Dash(n.Address), cli.Dash(n.Version))
		endRow(cli.Dash(n.Archive))
	}
	return table.Flush()
}

func backupLines(r health.Status) (lines []string) {
	for _, b := range r.Backups {
		lines = append(lines, b.String())
	}
	return lines
}

func gatewayLines(r health.Status) (lines []string) {
	for _, g := range r.Gateways {
		if len(g.Detours) == 0 {
			lines = append(lines, g.Name+" reaches all running brokers")
		}
		for _, d := range g.Detours {
			lines = append(lines, fmt.Sprintf("%s %s", g.Name, d))
		}
	}
	return lines
}

// diskLines describes the disks that are not nearly empty, and the room for repairs.
func diskLines(r health.Status) (lines []string) {
	for _, n := range r.Nodes {
		if d := n.Disk; d != nil && (d.Percent(d.Used) > 0 || d.FullInSeconds > 0) {
			lines = append(lines, fmt.Sprintf("%s: %s", n.Node, d))
		}
	}
	for _, room := range r.RepairRoom {
		if len(lines) > 0 && room.Missing == 0 { // missing room is printed among the findings
			lines = append(lines, room.String())
		}
	}
	return lines
}

// acknowledgeSummary returns the values of --acknowledge of the nodes that answer.
func acknowledgeSummary(nodes []health.NodeStatus) string {
	var modes []string
	for _, mode := range [][2]string{{"all", "all in-sync replicas"}, {"two", "any two of three disks"}} {
		if slices.ContainsFunc(nodes, func(n health.NodeStatus) bool { return n.Acknowledge == mode[0] }) {
			modes = append(modes, fmt.Sprintf("wait for %s (--acknowledge %s)", mode[1], mode[0]))
		}
	}
	return cli.Dash(strings.Join(modes, ", or "))
}

// tlsSummary returns the TLS modes of the nodes that answer, and their first expiry.
func tlsSummary(nodes []health.NodeStatus) string {
	var modes []string
	var first health.NodeStatus
	for _, n := range nodes {
		if mode := cmp.Or(n.TLS, string(mtls.Off)); n.Reachable && !slices.Contains(modes, mode) {
			modes = append(modes, mode)
		}
		if n.TLS != "" && (first.TLS == "" || n.ExpiryMs < first.ExpiryMs) {
			first = n
		}
	}
	summary := cli.Dash(strings.Join(modes, ", "))
	if first.TLS != "" {
		summary += fmt.Sprintf("; the certificate of %s expires first, on %s",
			first.Node, time.UnixMilli(first.ExpiryMs).UTC().Format(time.DateOnly))
	}
	return summary
}

// age formats the time since the Unix time ms.
func age(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.Since(time.UnixMilli(ms)).Round(time.Second).String()
}
