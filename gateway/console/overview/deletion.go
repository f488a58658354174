package overview

// KeepDeletedMs returns how long the cluster keeps a deleted stream, or nil if a broker that responds does not say. Any
// broker can become the one that decides, so the shortest time counts.
func (c *Cluster) KeepDeletedMs() (shortest *int64) {
	for _, n := range c.view.Nodes {
		switch {
		case n.Status == nil:
		case n.Status.KeepDeletedMs == nil:
			return nil
		case shortest == nil || *n.Status.KeepDeletedMs < *shortest:
			shortest = n.Status.KeepDeletedMs
		}
	}
	return shortest
}
