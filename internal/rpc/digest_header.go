package rpc

// FileDigestHeader has a digest for each file of a gateway's report, in order. These digests depend on secrets. They are
// not in the report itself, which reaches anyone who may read the status.
const FileDigestHeader = "shardstream-file-digest-bin"
