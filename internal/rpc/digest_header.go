package rpc

// FileDigestHeader is the gRPC header with which a gateway sends a digest of each configuration file in its status report, in the
// report's order. A digest depends on the file's secrets, and could confirm a guess of them. So the digests are not in the report
// itself, which reaches anyone who may read the status.
const FileDigestHeader = "shardstream-file-digest-bin"
