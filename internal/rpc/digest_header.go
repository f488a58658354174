package rpc

// FileDigestHeader has a digest for each file of a gateway's report, in order. These digests depend on secrets. They are
// not in the report itself, because a broker of 1.2.0 passes the whole report on to anyone who may read the status.
const FileDigestHeader = "shardstream-file-digest-bin"
