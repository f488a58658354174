package columns

import "regexp"

// typedFormat can't match inside a JSON string, where quotes are escaped.
var typedFormat = regexp.MustCompile(`("format"\s*:\s*")(time|uuid)"`)

// ForNewChannel returns the JSON Schema that a new channel keeps. In it, the formats uuid and time
// make string columns, because Spark can't open a table with a time column, and misses rows when it
// filters by a uuid column.
//
// The choice is in the schema's text, because older gateways don't compare a table's types with
// their own. They take an unknown format for a string, so all gateways write the same types.
func ForNewChannel(jsonSchema string) string {
	return typedFormat.ReplaceAllString(jsonSchema, `${1}shardstream:${2}"`)
}
