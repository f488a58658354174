package stream

import "strings"

// A partition is a group of AWS's regions, with the domains of their endpoints.
type partition struct{ regionPrefix, name, domain, dualStackDomain string }

// partitions has the same data as AWS's SDKs. The last entry matches every region.
var partitions = [...]partition{
	{"cn-", "aws-cn", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
	{"us-gov-", "aws-us-gov", "amazonaws.com", "api.aws"},
	{"us-iso-", "aws-iso", "c2s.ic.gov", "api.aws.ic.gov"},
	{"us-isob-", "aws-iso-b", "sc2s.sgov.gov", "api.aws.scloud"},
	{"eu-isoe-", "aws-iso-e", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
	{"us-isof-", "aws-iso-f", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
	{"eusc-", "aws-eusc", "amazonaws.eu", "api.amazonwebservices.eu"},
	{"", "aws", "amazonaws.com", "api.aws"},
}

func partitionOf(region string) *partition {
	i := 0
	for !strings.HasPrefix(region, partitions[i].regionPrefix) {
		i++
	}
	return &partitions[i]
}

// Partition returns the partition that a region has in ARNs.
func Partition(region string) string { return partitionOf(region).name }

// AWSHost returns the host name of one of AWS's services in a region.
func AWSHost(service, region string) string {
	return service + "." + region + "." + partitionOf(region).domain
}

// IsAWSHost reports whether a host name is in a domain of AWS's endpoints, which includes VPC and FIPS endpoints.
func IsAWSHost(host string) bool {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	for _, p := range partitions {
		if strings.HasSuffix(host, "."+p.domain) || strings.HasSuffix(host, "."+p.dualStackDomain) {
			return true
		}
	}
	return false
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
