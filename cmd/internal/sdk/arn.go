package sdk

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// StreamName returns the name in a stream's ARN, and any other argument as it is. It refuses an ARN if
// the endpoint has a different stream of that name.
func StreamName(ctx context.Context, client *kinesis.Client, nameOrARN string) (string, error) {
	if !strings.HasPrefix(nameOrARN, "arn:") {
		return nameOrARN, nil
	}
	want, err := arn.Parse(nameOrARN)
	name, isStream := strings.CutPrefix(want.Resource, "stream/")
	if err != nil || want.Service != "kinesis" || !isStream || name == "" || strings.Contains(name, "/") {
		return "", fmt.Errorf("%s is not a stream's ARN: want a name, or arn:aws:kinesis:REGION:ACCOUNT:stream/NAME", nameOrARN)
	}
	// A gateway serves the same streams in every region.
	if o := client.Options(); o.BaseEndpoint == nil && o.Region != want.Region {
		return "", fmt.Errorf("the ARN names a stream in %s: add --region %[1]s", want.Region)
	}
	out, err := Call(ctx, client.DescribeStreamSummary, &kinesis.DescribeStreamSummaryInput{StreamName: &name})
	if err != nil {
		return "", err
	}
	if have, _ := arn.Parse(aws.ToString(out.StreamDescriptionSummary.StreamARN)); have.AccountID != want.AccountID {
		return "", fmt.Errorf("the ARN names account %s, but stream %s at this endpoint belongs to account %s: check the endpoint and the access key",
			want.AccountID, name, have.AccountID)
	}
	return name, nil
}

// findARN returns the ARN of a queue or a channel that the user has given by its ARN, name or id. It calls list only for a name
// or an id, so a user who gives the ARN does not need the permission to list.
func findARN[T any](kind, name string, list func() ([]T, error), ids func(T) (name, arn *string)) (*string, error) {
	if arn.IsARN(name) {
		return &name, nil
	}
	all, err := list()
	if CallCode(err) == "AccessDeniedException" {
		return nil, fmt.Errorf("%w (give the %s's ARN instead of its name)", err, kind)
	}
	for _, summary := range all {
		if listed, itsARN := ids(summary); *listed == name {
			return itsARN, nil
		}
	}
	for _, summary := range all { // second, because one resource may be named like the id of another
		if _, itsARN := ids(summary); strings.HasSuffix(*itsARN, ":"+kind+"/"+strings.TrimPrefix(name, kind+"/")) {
			return itsARN, nil
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("there is no %s %s (see 'shardstream %[1]s list')", kind, name))
}
