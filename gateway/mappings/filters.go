package mappings

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/mappings/pump"
	"shardstream/metadata"
)

// checkFilters refuses valid patterns that would drop every record. While the cluster can still go back to
// release 1.0.0, it also refuses the patterns that would stop the mapping there.
func checkFilters(f found) *kinesis.Error {
	filters, _ := pump.ParseFilters(f.Settings.Filters)
	if syntax := filters.NewSyntax(); syntax != "" && metadata.BrokerBelowLevel(f.view.Brokers, metadata.FeatureVerdicts) != nil {
		return invalid("A filter pattern with %s is not available %s.", syntax, metadata.UntilUpgraded)
	}
	if err := filters.Check(); err != nil {
		return invalid("Invalid filter pattern definition. Cause: %.500s", err)
	}
	return nil
}
