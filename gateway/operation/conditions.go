package operation

import "shardstream/metadata"

// hasConditions reports whether a policy that applies to a resource has conditions.
func (c *Call) hasConditions(m *metadata.View, n mention) bool {
	has := func(text string) bool { return text != "" && c.policies.of(text).HasConditions() }
	return has(n.policy(m)) || has(n.inheritedPolicy(m))
}
