// Package sts serves the calls of the AWS Security Token Service with which clients get temporary
// credentials for a role, check their credentials, and learn the account for ARNs.
package sts

import (
	"cmp"
	"fmt"

	"shardstream/gateway/api/awsquery"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/stream"
)

const (
	getCallerIdentity     = "GetCallerIdentity"
	assumeRole            = "AssumeRole"
	assumeWithWebIdentity = "AssumeRoleWithWebIdentity"

	service = "sts"
	version = "2011-06-15"
)

// API returns the service.
func API() *operation.API {
	return &operation.API{
		Prefix: "sts:", Service: service, Unsigned: assumeWithWebIdentity,
		Operations: map[string]operation.Class{getCallerIdentity: operation.Control, assumeRole: operation.Change, assumeWithWebIdentity: operation.Control},
		Serves:     func(r *transport.Request) bool { return awsquery.IsFor(r, service, version) },
		Operation:  operationOf,
		Serve:      serve,
		Reply: func(c *operation.Call, failure *kinesis.Error) transport.Reply {
			return awsquery.Reply(c.Request, "https://sts.amazonaws.com/doc/"+version+"/", operationOf(c.Request), failure)
		},
	}
}

func operationOf(r *transport.Request) string { return awsquery.Peek(r, "Action") }

func serve(c *operation.Call) *kinesis.Error {
	switch action := operationOf(c.Request); action {
	case getCallerIdentity:
		return callerIdentity(c)
	case assumeRole, assumeWithWebIdentity:
		return assume(c, action)
	}
	return awsquery.InvalidAction("Of STS, Shardstream serves only GetCallerIdentity, AssumeRole and AssumeRoleWithWebIdentity.")
}

// Behaviour: GetCallerIdentity needs a valid signature, but no rights.
func callerIdentity(c *operation.Call) *kinesis.Error {
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	key, arn, account := c.Caller(m.Cluster.AccountId)
	if who := c.Credential(); who != nil && who.Session != nil {
		key = userID(who.Session)
	}
	arn = stream.InPartition(arn, stream.Partition(c.Region())) // Terraform takes the partition from here
	c.Out = fmt.Appendf(c.Out, "<GetCallerIdentityResult>%s%s%s</GetCallerIdentityResult>",
		awsquery.Element("Arn", arn), awsquery.Element("UserId", cmp.Or(key, account)), awsquery.Element("Account", account))
	return nil
}
