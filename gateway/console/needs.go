package console

import (
	"net/http"

	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// need names the actions of a route, and the resource to which they apply. The zero need admits nobody.
type need struct {
	on      resource
	actions []kinesis.Op
	// permissionOnly makes check use Call.RequirePermission instead of Call.Require. The handler must then apply the further
	// checks of DeleteStream itself, if the call destroys records. See authorizeLimit.
	permissionOnly bool
}

// resource says to what a route's actions apply.
type resource int

const (
	theCaller  resource = iota + 1
	theCluster          // the whole cluster; only an unrestricted key has permission
	theStream           // the stream that the path names
	eachItem            // each item that the handler shows or changes; check accepts all callers, so the handler must authorize
)

func needs(on resource, actions ...kinesis.Op) need { return need{on: on, actions: actions} }

var (
	anyKey   = needs(theCaller, permission.Identify)
	operator = needs(theCluster, permission.Operate)

	toRead       = needs(theStream, kinesis.GetShardIterator, kinesis.GetRecords)
	toSeeShards  = needs(theStream, kinesis.DescribeStreamSummary, kinesis.ListShards)
	toSeeTraffic = needs(theStream, trafficRight)
	toDelete     = needs(theStream, kinesis.DeleteStream)
	toLimitSize  = need{on: theStream, actions: toDelete.actions, permissionOnly: true}

	toKeepLonger  = needs(theStream, kinesis.IncreaseStreamRetentionPeriod)
	toKeepShorter = needs(theStream, kinesis.DecreaseStreamRetentionPeriod)

	// A change of a mirror also needs rights to its role and its tables, which only the handler knows.
	toSeeMirror    = needs(theStream, kinesis.DescribeStreamSummary)
	toCreateMirror = needs(theStream, kinesis.CreateStream)
	toPromote      = needs(theStream, kinesis.UpdateShardCount, kinesis.ListShards)
	// No Deny that a mirror has taken from its source can refuse this action to an unrestricted key.
	toExemptMirror = needs(theStream, kinesis.DeleteResourcePolicy)

	toSeeStreams   = needs(eachItem, kinesis.DescribeStreamSummary)
	toSeePolicies  = needs(eachItem, kinesis.GetResourcePolicy, kinesis.DeleteResourcePolicy)
	toSeeConsumers = needs(eachItem, append(toSeeDeliveries(), kinesis.ListStreamConsumers, kinesis.ListShards, permission.ReadLeases)...)
	toRewind       = needs(eachItem, permission.ReadLeases, permission.WriteLeases, kinesis.ListShards,
		seeMapping, rewindMapping, kinesis.GetRecords)
	toSeeBatch = needs(eachItem, seeMapping)
	toSkip     = needs(eachItem, seeMapping, permission.UpdateMapping, kinesis.GetRecords)
)

func toSeeDeliveries() (actions []kinesis.Op) {
	for _, kind := range metadata.Kinds() {
		actions = append(actions, permission.ToSee(kind))
	}
	return actions
}

// check refuses a caller who lacks one of the actions. stream is the name in the path, if any.
func (n need) check(c *operation.Call, stream string) *kinesis.Error {
	switch n.on {
	case eachItem:
		return nil
	case theCaller, theCluster:
		if c.Allows(n.actions[0], permission.ResourceRef{}, c.Metacache.Load()) {
			return nil
		}
	case theStream:
		require := c.Require
		if n.permissionOnly {
			require = c.RequirePermission
		}
		for _, op := range n.actions {
			if denied := require(op, stream); denied != nil {
				return denied
			}
		}
		return nil
	}
	return refuse(http.StatusForbidden, kinesis.CodeAccessDenied,
		"Your access key is limited to some streams, actions or applications. Use a key with full access.")
}
