package kinesis

// SchemaHeader is an extension of UpdateChannel. Its value is the ARN of the channel's new schema. AWS and older gateways
// ignore the header, so a response in JSON confirms it with the field ShardstreamSchemaVersion.
const SchemaHeader = "Shardstream-Schema"
