package main

// helpGroup is a heading of the help with its commands or flags. A name with a final * is a prefix.
type helpGroup struct{ title, names string }

var commandGroups = []helpGroup{
	{"Run servers", "dev playground broker gateway"},
	{"Work with streams", "stream put tail search consumers"},
	{"Process and deliver records", "queue work function channel mapping"},
	{"Test and measure", "fault bench"},
	{"Operate a cluster", "cluster backup restore archive access certs keyring log support-bundle"},
	{"About this program", "help completion version"},
}

// sharedFlagGroups end the help of every command.
var sharedFlagGroups = []helpGroup{
	{"Connection", "endpoint profile region broker certs"},
	{"Flags of all commands", "help config log-format log-level version"},
}

// flagGroups has the groups of each command with many flags, or of its parent.
var flagGroups = map[string][]helpGroup{
	"dev": serverGroups(
		helpGroup{common, "listen data-dir stream"},
		helpGroup{forTests, "ephemeral ready-file exit-with-parent allow-reset " + testFlags},
	),
	"broker": serverGroups(
		helpGroup{common, "node-id data-dir join bootstrap-expect advertise zone certs"},
		helpGroup{"Ports", "grpc-listen raft-listen gossip-listen gateway-listen"},
	),
	"gateway": serverGroups(helpGroup{common, "brokers listen certs"}),
	"bench": {
		{"Load", "connections workers consumers duration rate batch size keys records limit poll http2"},
		{"Result", "verify alone json"},
		{"Stream", "stream shards auto keep yes"},
		{"Connection", "endpoint profile region sign insecure"},
	},
	"put": {
		{common, "create create-stream format quiet json"},
		{"Partition keys", "key-json key-column key-* partition-key"},
		{"CSV", "separator columns skip-lines"},
		{"Speed and retries", "batch concurrency give-up-after"},
	},
	"tail": {
		{"Which records", "from last until shard key all-shards count no-follow"},
		{"Output", "format json deaggregate gunzip"},
		{"Speed and retries", "limit poll-interval give-up-after"},
	},
	"search": {
		{"Which records", "from until shard key all-shards where pattern regexp sequence"},
		{"Output", "format json quiet"},
		{"Stop and continue", "count continue give-up-after"},
	},
	"channel create": {
		{common, "stream bucket create-stream from freshness format compression json"},
		{"Objects", "key-template storage-class"},
		{"Iceberg tables", "table schema partition-column table-bucket"},
		{"Dead letters and logs", "dead-letter-* logging"},
		{"Rights and encryption", "role bucket-owner kms-key"},
	},
	"mapping create": {
		{common, "stream create-stream from paused json"},
		{"Batches", "batch-* parallel tumbling-window"},
		{"Filters", "filter dry-run last"},
		{"Failures", "retries max-age bisect partial-failures on-failure"},
	},
	"backup": {
		{common, "keep verify dry-run json"},
		{"Alerts", "alert-after forget"},
		{"Backups of other clusters", "drop-cluster yes"},
		{"S3", "s3-*"},
	},
	"restore": {
		{common, "data-dir list long dry-run json"},
		{"Which backup", "backup until from-cluster"},
		{"Clusters of several brokers", "nodes node-id cluster-id"},
		{"S3 and the archive", "s3-* archive*"},
	},
}

const (
	common    = "Common flags"
	forTests  = "For tests"
	testFlags = "transition-delay shard-limits account-limits allow-faults"
)

// serverGroups returns a server's own groups, and then those that dev, broker and gateway share.
func serverGroups(own ...helpGroup) []helpGroup {
	return append(own, []helpGroup{
		{"Access and TLS", "auth credentials auth-region kubernetes-audience tls* gossip-key-file insecure cors-origin audit-log"},
		{"Console and monitoring", "console* http-listen pprof grpc-listen"},
		{"Streams and queues", "account-id keep-deleted queues-on-provisioned on-demand-*"},
		{"Channels and mappings", "function function-timeout delivery-* deliver* iceberg-* schemas"},
		{"Encryption of streams", "kms-*"},
		{"Archive", "archive*"},
		{"Storage and replication", "node-id acknowledge leaders tail-cache journal-budget disk-reserve scrub-interval replace-after catch-up-rate"},
		{"Requests and shutdown", "request-timeout max-in-flight shutdown-*"},
		{forTests, testFlags},
	}...)
}
