package kinesis

// StandbyHeader is an extension of the API, with the value "true".
//   - CreateEventSourceMapping, CreateQueue and CreateChannel then create a standby consumer. AWS ignores
//     the header, so a response in JSON confirms it with the field ShardstreamStandby.
//   - A response of DescribeStreamSummary in JSON then has the field ShardstreamMirror, which is true for a mirror.
const StandbyHeader = "Shardstream-Standby"
