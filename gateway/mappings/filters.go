package mappings

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/mappings/pump"
	"shardstream/metadata"
)

// checkFilters logs the traps of a mapping's valid patterns, because Lambda's answer has no place for a warning. While the
// cluster can still go back to release 1.0.0, it refuses the patterns that would stop the mapping there.
func (c call) checkFilters(f found) *kinesis.Error {
	filters, _ := pump.ParseFilters(f.Settings.Filters)
	if syntax := filters.NewSyntax(); syntax != "" && metadata.BrokerBelowLevel(f.view.Brokers, metadata.FeatureVerdicts) != nil {
		return invalid("A filter pattern with %s is not available %s.", syntax, metadata.UntilUpgraded)
	}
	for _, warning := range filters.Warnings() {
		c.Log.Warn("a filter of an event source mapping may drop all records", "mapping", f.Id, "stream", f.source.Name, "reason", warning)
	}
	return nil
}
