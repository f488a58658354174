package operation

// MayOnMappings reports whether the caller may use one of Lambda's actions on the mappings of a stream. A stream's
// policy grants no such action, so the caller must belong to the cluster's account.
func (c *Call) MayOnMappings(action, stream string) bool {
	if c.who == nil {
		return true
	}
	ours := c.Mirror.Load().Cluster.GetAccountId()
	_, account := c.who.Principal(ours)
	return account == ours && c.who.Allows(action, mention{Address: Address{Name: stream}}.resource(c.Region(), ours))
}
