package mappings

import (
	"shardstream/gateway/delivery/mappings/pump"
	"shardstream/gateway/kinesis"
)

// checkFilters refuses valid patterns that would drop every record.
func checkFilters(f found) *kinesis.Error {
	filters, _ := pump.ParseFilters(f.Settings.Filters)
	if err := filters.Check(); err != nil {
		return invalid("Invalid filter pattern definition. Cause: %.500s", err)
	}
	return nil
}
