package deploy

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

type dashboard struct {
	Templating struct {
		List []struct{ Name, Query string }
	}
	Panels []struct {
		ID                       int
		Type, Title, Description string
		Datasource               struct{ UID string }
		GridPos                  struct{ X, Y, W, H int }
		Targets                  []struct{ Expr string }
	}
}

var (
	grafanaVariable = regexp.MustCompile(`\$\{?(\w+)`)
	labelValues     = regexp.MustCompile(`^label_values\((.*), \w+\)$`)
)

func checkDashboard(text string, known []string) (problems []string) {
	var d dashboard
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		return []string{err.Error()}
	}
	bad := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	checkQuery := func(where, expr string) {
		if unknown := unknownMetrics(expr, known); len(unknown) > 0 || expr == "" {
			bad("%s: no such metric: %s", where, strings.Join(unknown, ", "))
		}
	}
	variables := map[string]bool{"__rate_interval": true, "__all": true}
	for _, v := range d.Templating.List {
		variables[v.Name] = true
		if m := labelValues.FindStringSubmatch(v.Query); m != nil {
			checkQuery(v.Name, m[1])
		}
	}
	for _, m := range grafanaVariable.FindAllStringSubmatch(text, -1) {
		if !variables[m[1]] {
			bad("no such variable: %s", m[1])
		}
	}
	for i, p := range d.Panels {
		for _, earlier := range d.Panels[:i] {
			if a, b := p.GridPos, earlier.GridPos; a.X < b.X+b.W && b.X < a.X+a.W && a.Y < b.Y+b.H && b.Y < a.Y+a.H || p.ID == earlier.ID {
				bad("%s has the place or the id of %s", p.Title, earlier.Title)
			}
		}
		if p.Type != "row" && (p.Description == "" || len(p.Targets) == 0 || p.Datasource.UID != "${datasource}") {
			bad("%s needs a description, a query and the chosen data source", p.Title)
		}
		for _, target := range p.Targets {
			checkQuery(p.Title, target.Expr)
		}
	}
	return problems
}

func TestGrafana(t *testing.T) {
	known := metrics(t)
	breakIt(t, read(t, "deploy/grafana/shardstream.json"), func(text string) []string { return checkDashboard(text, known) }, []mistake{
		{"a metric that does not exist", "shardstream_fsync_seconds", "shardstream_sync_seconds", "no such metric: shardstream_sync_seconds"},
		{"a variable without its metric", "label_values(shardstream_build_info", "label_values(shardstream_build", "job: no such metric"},
		{"an unknown variable", "$stream", "$streams", "no such variable: streams"},
		{"overlapping panels", `"w": 3`, `"w": 4`, "has the place or the id"},
		{"a fixed data source", "${datasource}", "mine", "the chosen data source"},
	})
}
