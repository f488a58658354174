package stream

import "testing"

func TestAWSHostsFollowThePartition(t *testing.T) {
	for region, domain := range map[string]string{
		"eu-west-1": "amazonaws.com", "us-gov-west-1": "amazonaws.com", "cn-north-1": "amazonaws.com.cn", "eusc-de-east-1": "amazonaws.eu",
		"us-iso-east-1": "c2s.ic.gov", "us-isob-east-1": "sc2s.sgov.gov", "eu-isoe-west-1": "cloud.adc-e.uk", "us-isof-south-1": "csp.hci.ic.gov",
	} {
		if got, want := AWSHost("kinesis", region), "kinesis."+region+"."+domain; got != want || !IsAWSHost(got) {
			t.Errorf("got %s, want the AWS host %s", got, want)
		}
	}
	for host, want := range map[string]bool{
		"Kinesis.cn-north-1.api.amazonwebservices.com.cn.": true, "notamazonaws.com": false, "kinesis.amazonaws.eu.example": false,
	} {
		if IsAWSHost(host) != want {
			t.Errorf("%s: want %t", host, want)
		}
	}
}

func TestARN(t *testing.T) {
	for region, partition := range map[string]string{
		"us-east-1": "aws", "local": "aws", "": "aws", "cn-northwest-1": "aws-cn", "us-gov-west-1": "aws-us-gov",
		"us-iso-east-1": "aws-iso", "us-isob-east-1": "aws-iso-b", "eusc-de-east-1": "aws-eusc",
	} {
		got, rest := ARN("kinesis", region, "1", "stream/a"), ":kinesis:"+region+":1:stream/a"
		if want := "arn:" + partition + rest; got != want || PlainARN(got) != "arn:aws"+rest {
			t.Errorf("got %s and %s, want %s", got, PlainARN(got), want)
		}
	}
	for _, s := range []string{"", "*", "orders", "arn:", "arn:aws-cn", "arn:*:stream/a", "x:aws-cn:y"} {
		if got := PlainARN(s); got != s {
			t.Errorf("%q became %q", s, got)
		}
	}
}
