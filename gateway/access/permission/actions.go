package permission

import (
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/kinesis"
)

// Scope is a set of types of resources.
type Scope uint16

const (
	OnStream Scope = 1 << iota
	OnConsumer
	OnQueue
	OnChannel
	OnMapping
	OnAccount
	OnApplication  // a lease table, or the namespace of metrics with the same name
	OnDeliveryRole // the role with which a channel or a mapping writes
	OnIdentity     // a role that callers assume
	OnCaller       // the caller itself, so every caller has the permission
	OnTenant       // a stream, as a part of its tenant's quota
	OnCluster
)

// These actions of other services have constants because code besides their own operations checks them.
const (
	CreateMapping kinesis.Op = "lambda:CreateEventSourceMapping"
	GetMapping    kinesis.Op = "lambda:GetEventSourceMapping"
	UpdateMapping kinesis.Op = "lambda:UpdateEventSourceMapping"
	ReadLeases    kinesis.Op = "dynamodb:Scan"
	WriteLeases   kinesis.Op = "dynamodb:UpdateItem"
	Identify      kinesis.Op = "sts:GetCallerIdentity"
	PassRole      kinesis.Op = "iam:PassRole"
)

// No list and no policy can name these actions.
const (
	Operate   kinesis.Op = "shardstream:Operate"   // only an unrestricted key has it
	AddShards kinesis.Op = "shardstream:AddShards" // by a new stream, a new queue or a reshard
)

var accountOps, mappingOps, applicationOps = credentials.Operations()

// scopes has the types of resources of each action. An operation's action has the operation's name.
var scopes = byAction(map[Scope][]kinesis.Op{
	OnStream: {
		kinesis.CreateStream, kinesis.DeleteStream, kinesis.DescribeStream, kinesis.DescribeStreamSummary, kinesis.ListShards,
		kinesis.PutRecord, kinesis.PutRecords, kinesis.GetShardIterator, kinesis.GetRecords,
		kinesis.AddTagsToStream, kinesis.RemoveTagsFromStream, kinesis.ListTagsForStream,
		kinesis.IncreaseStreamRetentionPeriod, kinesis.DecreaseStreamRetentionPeriod,
		kinesis.EnableEnhancedMonitoring, kinesis.DisableEnhancedMonitoring, kinesis.StartStreamEncryption, kinesis.StopStreamEncryption,
		kinesis.SplitShard, kinesis.MergeShards, kinesis.UpdateShardCount, kinesis.UpdateMaxRecordSize, kinesis.UpdateStreamMode,
		kinesis.UpdateStreamRecordDistributionStrategy, kinesis.UpdateStreamWarmThroughput,
		kinesis.RegisterStreamConsumer, kinesis.ListStreamConsumers,
		kinesis.CreateQueue, kinesis.AssociateStreamsWithQueue, kinesis.CreateChannel, kinesis.AssociateStreamsWithChannel,
	},
	OnConsumer: {kinesis.DescribeStreamConsumer, kinesis.DeregisterStreamConsumer, kinesis.SubscribeToShard},
	OnQueue: {
		kinesis.ListQueues, kinesis.DescribeQueue, kinesis.UpdateQueue, kinesis.DeleteQueue,
		kinesis.ReceiveQueueRecords, kinesis.AcknowledgeQueueRecords, kinesis.UpdateQueueRecordsVisibility,
		kinesis.ReceiveDeadLetterQueueRecords, kinesis.AcknowledgeDeadLetterQueueRecords,
		kinesis.UpdateDeadLetterQueueRecordsVisibility, kinesis.RestoreDeadLetterQueueRecords,
	},
	OnChannel: {kinesis.ListChannels, kinesis.DescribeChannel, kinesis.UpdateChannel, kinesis.DeleteChannel},

	OnStream | OnConsumer | OnQueue:             {kinesis.GetResourcePolicy, kinesis.PutResourcePolicy, kinesis.DeleteResourcePolicy},
	OnStream | OnConsumer | OnQueue | OnChannel: {kinesis.ListTagsForResource, kinesis.TagResource, kinesis.UntagResource},

	OnAccount:      accountOps,
	OnMapping:      mappingOps,
	OnApplication:  applicationOps,
	OnDeliveryRole: {PassRole},
	OnIdentity:     {"sts:AssumeRole", "sts:AssumeRoleWithWebIdentity"},
	OnCaller:       {Identify},
	OnTenant:       {AddShards},
	OnCluster:      {Operate},
})

func byAction(table map[Scope][]kinesis.Op) map[kinesis.Op]Scope {
	all := make(map[kinesis.Op]Scope)
	for scope, actions := range table {
		for _, op := range actions {
			all[op] = scope
		}
	}
	return all
}

// ScopeOf returns the types of resources to which an action applies, or 0 for an unknown action.
func ScopeOf(op kinesis.Op) Scope { return scopes[op] }
