package stream

import "testing"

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
