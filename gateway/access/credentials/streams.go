package credentials

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"shardstream/gateway/access/policy"
	"shardstream/internal/yamlfile"
)

// This file handles the field streams of an access key or a role in the credentials file.

// setStreams reads the member streams: a list of patterns, or patterns that each have a list of actions.
func (c *rights) setStreams(n yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		if i := slices.IndexFunc(n.Content, func(item *yaml.Node) bool { return item.Kind == yaml.MappingNode }); i >= 0 {
			return fmt.Errorf("line %d: an entry of streams must be a single value; "+
				"to give each stream its actions, write NAME: [ACTION] without a dash", n.Content[i].Line)
		}
		return yamlfile.List("streams", n, &c.streams)
	}
	streams, err := yamlfile.Member{Name: "streams", Line: n.Line, Value: &n}.Members()
	if err != nil {
		return err
	}
	c.streams, c.actionsOn = []string{}, make(map[string][]string)
	for _, m := range streams {
		var actions []string
		if err := yamlfile.List("the actions of a stream", *m.Value, &actions); err != nil {
			return err
		}
		for i, a := range actions {
			actions[i] = withService(a)
			if !matchesAny(actions[i], streamActions) {
				return m.Errorf("action %q of %s matches no operation on a stream; try PutRecord, Get*, lambda:* or *",
					a, c.Owner)
			}
		}
		c.streams, c.actionsOn[m.Name] = append(c.streams, m.Name), actions
	}
	return nil
}

// streamHas reports whether a pattern of c.streams comes with an action.
func (c *rights) streamHas(stream, action string) bool {
	return c.actionsOn == nil || slices.ContainsFunc(c.actionsOn[stream], func(p string) bool { return policy.Grants(p, action) })
}

// idleActions returns a warning for each action of a stream that the entry's own list of actions excludes.
func (c *rights) idleActions() (warnings []string) {
	for _, stream := range c.streams {
		for _, p := range c.actionsOn[stream] {
			if !slices.ContainsFunc(streamActions, func(a string) bool { return policy.Grants(p, a) && c.inActions(a).Allowed }) {
				warnings = append(warnings, fmt.Sprintf("line %d: %s on %s has no effect: add it to the actions of %s",
					c.place.LineOf("streams", stream), p, stream, c.Owner))
			}
		}
	}
	return warnings
}
