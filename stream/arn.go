package stream

import "strings"

// partitions maps the beginnings of regions' names to their partitions, as AWS's SDKs do.
var partitions = [...]struct{ prefix, name string }{
	{"cn-", "aws-cn"},
	{"us-gov-", "aws-us-gov"},
	{"us-iso-", "aws-iso"},
	{"us-isob-", "aws-iso-b"},
	{"eu-isoe-", "aws-iso-e"},
	{"us-isof-", "aws-iso-f"},
	{"eusc-", "aws-eusc"},
}

// Partition returns the partition that a region has in ARNs.
func Partition(region string) string {
	for _, p := range partitions {
		if strings.HasPrefix(region, p.prefix) {
			return p.name
		}
	}
	return "aws"
}

// ARN returns the ARN of a resource in a region.
func ARN(service, region, account, resource string) string {
	return "arn:" + Partition(region) + ":" + service + ":" + region + ":" + account + ":" + resource
}

// InPartition returns an ARN, or a pattern of ARNs, with another partition. It returns other texts
// as they are, and also patterns with a wildcard in the partition, which can stand for several parts.
func InPartition(arn, partition string) string {
	rest, isARN := strings.CutPrefix(arn, "arn:")
	old, rest, found := strings.Cut(rest, ":")
	if !isARN || !found || old == partition || strings.ContainsAny(old, "*?") {
		return arn
	}
	return "arn:" + partition + ":" + rest
}

// PlainARN returns the form in which ARNs are compared. A caller chooses the partition with the
// region of its signature, and all partitions are the same cluster.
func PlainARN(arn string) string { return InPartition(arn, "aws") }
