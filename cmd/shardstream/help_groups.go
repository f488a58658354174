package main

import "shardstream/cmd/internal/cli"

var helpGroups = cli.HelpGroups{Commands: commandGroups, Flags: flagGroups, Shared: sharedFlagGroups}

var commandGroups = []cli.Group{
	{Title: "Run servers", Names: "dev playground broker gateway"},
	{Title: "Work with streams", Names: "stream put tail search consumers mirror"},
	{Title: "Process and deliver records", Names: "queue work function channel mapping"},
	{Title: "Test and measure", Names: "fault bench"},
	{Title: "Operate a cluster", Names: "cluster usage backup restore archive access certs keyring log support-bundle"},
	{Title: "About this program", Names: "help completion version"},
}

// sharedFlagGroups end the help of every command.
var sharedFlagGroups = []cli.Group{
	{Title: "Connection", Names: "endpoint profile region broker certs"},
	{Title: "Flags of all commands", Names: "help config log-format log-level version"},
}

// flagGroups has the groups of each command with many flags, or of its parent.
var flagGroups = map[string][]cli.Group{
	"dev": serverGroups(
		cli.Group{Title: common, Names: "listen data-dir stream"},
		cli.Group{Title: forTests, Names: "ephemeral ready-file exit-with-parent allow-reset " + testFlags},
	),
	"broker": serverGroups(
		cli.Group{Title: common, Names: "node-id data-dir join bootstrap-expect advertise zone certs"},
		cli.Group{Title: "Ports", Names: "grpc-listen raft-listen gossip-listen gateway-listen"},
	),
	"gateway": serverGroups(cli.Group{Title: common, Names: "brokers listen zone certs"}),
	"bench": {
		{Title: "Load", Names: "connections workers consumers duration rate batch size keys records limit poll http2"},
		{Title: "Result", Names: "verify alone json"},
		{Title: "Stream", Names: "stream shards auto keep yes"},
		{Title: "Connection", Names: "endpoint profile region sign insecure"},
	},
	"put": {
		{Title: common, Names: "create create-stream format source-stream dry-run quiet json"},
		{Title: "Partition keys", Names: "key-json key-column key-* partition-key"},
		{Title: "CSV", Names: "separator columns skip-lines skip-totals all-rows decimal-* numbers"},
		{Title: "Speed and retries", Names: "batch concurrency give-up-after"},
	},
	"tail": {
		{Title: "Which records", Names: "from last until shard key invert where pattern regexp count follow no-follow"},
		{Title: "Output", Names: "format json quiet deaggregate gunzip"},
		{Title: "Speed and retries", Names: "limit poll-interval give-up-after"},
	},
	"search": {
		{Title: "Which records", Names: "from last until shard key invert where pattern regexp sequence"},
		{Title: "Output", Names: "format json count-by quiet"},
		{Title: "Stop and continue", Names: "count follow continue give-up-after"},
	},
	"channel create": {
		{Title: common, Names: "stream bucket create-stream from standby accept-loss freshness format compression json"},
		{Title: "Objects", Names: "key-template storage-class"},
		{Title: "Iceberg tables", Names: "table schema partition-column table-bucket"},
		{Title: "Dead letters and logs", Names: "dead-letter-* logging"},
		{Title: "Permissions and encryption", Names: "role bucket-owner kms-key"},
	},
	"mirror create": {
		{Title: common, Names: "role all with-settings leases dry-run accept-loss yes timeout json"},
		{Title: "The copy", Names: "source from poll rate kms-key"},
		{Title: "Failback", Names: "replace save-diverged"},
	},
	"mirror update": {
		{Title: common, Names: "rate poll covers-role resume yes timeout json"},
		{Title: "Lease tables", Names: "add-leases remove-leases replace"},
		{Title: "Encryption and policies", Names: "accept-loss follow-protection"},
	},
	"mapping create": {
		{Title: common, Names: "stream create-stream from paused standby accept-loss json"},
		{Title: "Batches", Names: "batch-* parallel tumbling-window"},
		{Title: "Filters", Names: "filter dry-run last"},
		{Title: "Failures", Names: "retries max-age bisect partial-failures on-failure"},
	},
	"mapping update": {
		{Title: common, Names: "clear filter json"},
		{Title: "Batches", Names: "batch-* parallel tumbling-window"},
		{Title: "Failures", Names: "retries max-age bisect partial-failures on-failure"},
	},
	"backup": {
		{Title: common, Names: "keep verify dry-run json"},
		{Title: "Alerts", Names: "alert-after forget"},
		{Title: "Backups of other clusters", Names: "drop-cluster yes"},
		{Title: "S3", Names: "s3-*"},
	},
	"restore": {
		{Title: common, Names: "data-dir list long dry-run json"},
		{Title: "Which backup", Names: "backup until from-cluster accept-loss"},
		{Title: "Clusters of several brokers", Names: "nodes node-id cluster-id"},
		{Title: "S3 and the archive", Names: "s3-* archive*"},
	},
}

const (
	common    = "Common flags"
	forTests  = "For tests"
	testFlags = "transition-delay shard-limits account-limits allow-faults"
)

// serverGroups returns a server's own groups, and then those that dev, broker and gateway share.
func serverGroups(own ...cli.Group) []cli.Group {
	return append(own, []cli.Group{
		{Title: "Access and TLS", Names: "auth credentials auth-region kubernetes-audience tls* gossip-key-file insecure cors-origin audit-log"},
		{Title: "Console and monitoring", Names: "console* http-listen stream-metrics pprof grpc-listen"},
		{Title: "Streams and queues", Names: "account-id default-compression keep-deleted queues-on-provisioned on-demand-*"},
		{Title: "Channels, mappings and mirrors", Names: "function function-timeout delivery-* deliver* iceberg-* schemas"},
		{Title: "Encryption of streams", Names: "kms-*"},
		{Title: "Archive", Names: "archive*"},
		{
			Title: "Storage and replication",
			Names: "node-id hold-upgrade acknowledge leaders tail-cache journal-budget disk-* scrub-interval replace-after catch-up-rate " +
				"auto-rebalance avoid-slow-brokers",
		},
		{Title: "Requests and shutdown", Names: "request-timeout fan-out-interval max-in-flight max-connections read-from shutdown-*"},
		{Title: forTests, Names: testFlags},
	}...)
}
