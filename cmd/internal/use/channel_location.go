package use

import (
	"cmp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/arn"

	"shardstream/cmd/internal/cli"
)

// applyLocations reduces --bucket and --dead-letter-bucket to bucket names, and moves their prefixes into the object keys.
func (c *channelCreateCmd) applyLocations() error {
	bucket, prefix, err := splitLocation("--bucket", c.Bucket)
	if err != nil {
		return err
	}
	deadBucket, deadPrefix, err := splitLocation("--dead-letter-bucket", c.DeadLetterBucket)
	if err != nil {
		return err
	}
	switch {
	case prefix == "":
	case c.Table == "":
		c.KeyTemplate = prefix + cmp.Or(c.KeyTemplate, "!{yyyy}/!{MM}/!{dd}/!{HH}/!{channel-name}!{extension:"+c.extension()+"}")
	case deadBucket == "": // with a table, --bucket gets only the dead letters
		deadPrefix = prefix
	}
	c.Bucket, c.DeadLetterBucket = bucket, deadBucket
	c.DeadLetterPrefix = deadPrefix + c.DeadLetterPrefix
	return nil
}

// extension returns the file extension by which query engines recognise the channel's objects.
func (c *channelCreateCmd) extension() string {
	formats := map[string]string{"string": ".txt", "byte-array": ".bin"}
	compressions := map[string]string{"gzip": ".gz", "zstd": ".zst"}
	return cmp.Or(formats[c.Format], ".json") + compressions[flagWord(c.Compression)]
}

// splitLocation parses a bucket's name, its ARN or s3://BUCKET/PREFIX. The prefix is empty or ends with a slash.
func splitLocation(flag, location string) (bucket, prefix string, err error) {
	path, isURL := strings.CutPrefix(location, "s3://")
	if a, err := arn.Parse(location); err == nil && a.Service == "s3" {
		path = a.Resource
	}
	bucket, prefix, hasSlash := strings.Cut(path, "/")
	hasStrayPrefix := hasSlash && !isURL
	lacksBucket := bucket == "" && location != ""
	if hasStrayPrefix || lacksBucket || strings.Contains(bucket, ":") {
		return "", "", cli.Usagef("%s %s: want a bucket's name, or s3://BUCKET/PREFIX. "+
			"The gateway's --delivery-endpoint chooses the server or the directory", flag, location)
	}
	if prefix != "" && !strings.HasSuffix(prefix, "/") {
		prefix += "/"
	}
	return bucket, prefix, nil
}
