package operate

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/gateway/access/permission"
)

type accessExplainCmd struct {
	Who        string `arg:"" help:"An access key, role/NAME, role/NAME/SESSION, or the ARN of a role or a session."`
	StreamName string `arg:"" name:"stream" help:"Name of the stream, which need not exist, or the ARN of an existing stream."`
	connect.EndpointFlags
	cli.JSONFlag
}

func (accessExplainCmd) Help() string {
	return `Asks a gateway about each operation on the stream, and on its consumers, queues, channels and mappings. Each result
names the line of the gateway's credentials file or the policy statement that decides it. The result is "depends" if requests
can differ, for example under a condition on their address. Only an unrestricted key may ask about others.

Examples:
  shardstream access explain AKIDORDERS orders
  shardstream access explain role/writer orders --json`
}

func (c *accessExplainCmd) Run(e *cli.Env) error {
	if c.StreamName == "" {
		return cli.Usagef("the name of the stream is empty")
	}
	name, err := c.ResolveStream(e, c.StreamName)
	if err != nil {
		return err
	}
	who := c.Who
	if a, err := arn.Parse(who); err == nil { // as in an AccessDeniedException
		who = strings.TrimPrefix(a.Resource, "assumed-")
	}
	var answer permission.Explanation
	path := "streams/" + url.PathEscape(name) + "/access?who=" + url.QueryEscape(who)
	if err := c.CallConsole(e, http.MethodGet, path, nil, &answer); err != nil {
		return err
	}
	return c.Print(e, answer, func(w io.Writer) { printExplanation(w, answer) })
}

// printExplanation groups the actions of each resource by their reason.
func printExplanation(w io.Writer, x permission.Explanation) {
	const width = 100
	order := map[string]int{permission.Depends: 1, permission.Denied: 2}
	// place sorts the resources in the order of the response. Within a resource, order puts the allowed actions (0) first.
	place := make(map[string]int)
	for i, r := range x.Rights {
		place[r.Resource] = i
	}
	rights := slices.SortedStableFunc(slices.Values(x.Rights), func(a, b permission.Right) int {
		return cmp.Or(place[a.Resource]-place[b.Resource], order[a.Answer]-order[b.Answer], cmp.Compare(a.Reason, b.Reason))
	})
	var lines []string
	var previous permission.Right
	for _, r := range rights {
		if r.Resource != previous.Resource {
			lines = append(lines, r.Resource)
		}
		action := strings.TrimPrefix(r.Action, "kinesis:")
		switch last := len(lines) - 1; {
		case r.Resource != previous.Resource || r.Ruling != previous.Ruling:
			lines = append(lines, "  "+r.Answer+": "+r.Reason, "    "+action)
		case len(lines[last])+len(action) >= width:
			lines = append(lines, "    "+action)
		default:
			lines[last] += " " + action
		}
		previous = r
	}
	fmt.Fprintln(w, strings.Join(append(lines, x.Notes...), "\n"))
}
