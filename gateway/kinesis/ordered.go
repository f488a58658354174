package kinesis

// OrderedPutsHeader is an extension of the API, with the value "true". The response to any call with the header has it too,
// and so promises two things that AWS does not:
//   - A put that is repeated with the same invocation id and body is stored once (I22).
//   - In a PutRecords with the header, a shard stores a record only if it stores the call's earlier records for that shard.
//
// If such a PutRecords also has "Prefer: return=minimal" (RFC 7240) and no record fails, its response lists no results.
const OrderedPutsHeader = "Shardstream-Ordered-Puts"
