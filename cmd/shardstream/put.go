package main

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"time"
	"unicode/utf8"

	"shardstream/cmd/internal/sdk"
)

type putCmd struct {
	StreamName string `arg:"" name:"stream" help:"Name of the stream."`
	endpointFlags
	keyFlags
	Create      int           `placeholder:"SHARDS" help:"Create the stream with this many shards if it does not exist."`
	Batch       int           `default:"500" help:"Maximum number of records in one PutRecords, 1 to 500 (${default})."`
	Concurrency int           `default:"8" help:"PutRecords calls in flight (${default}). All lines with the same key go through the same one, in order."`
	GiveUpAfter time.Duration `default:"2m" help:"How long put retries a batch before it gives up (${default})."`
	Quiet       bool          `short:"q" help:"Print no progress and no summary."`
}

func (putCmd) Help() string {
	return `Each line of stdin becomes one record, without its line end. The partition key selects the shard, and records with the
same key keep their order. Without a --key option the key is a hash of the line, which spreads records evenly.
If the stream's record distribution is AUTO, records have no order, and no key without a --key option.
Failed records are retried before any later record with their key. If a record could not be put, the exit status is 1.

Examples:
  tail -F app.log | shardstream put logs
  shardstream put orders --create 4 --key-field 1 --key-separator , < orders.csv
  shardstream put events --key-regexp '"user":"([^"]*)"' < events.jsonl
  shardstream put clicks --endpoint aws --region eu-central-1 < clicks.txt`
}

func (c *putCmd) Run(e *env) error {
	switch {
	case c.Batch < 1 || c.Batch > sdk.MaxBatch:
		return usagef("--batch %d: want 1 to %d", c.Batch, sdk.MaxBatch)
	case c.Concurrency < 1 || c.Concurrency > 1000:
		return usagef("--concurrency %d: want 1 to 1000", c.Concurrency)
	case c.KeyField < 0:
		return usagef("--key-field %d: fields are counted from 1", c.KeyField)
	case c.KeySeparator != "" && c.KeyField == 0:
		return usagef("--key-separator goes with --key-field")
	case c.Create < 0:
		return usagef("--create %d: want at least 1 shard", c.Create)
	}
	client, err := c.client(e.ctx)
	if err != nil {
		return err
	}
	p := &sdk.Put{
		Client: client, Endpoint: c.Endpoint, Stream: c.StreamName, Key: c.keyOf,
		Batch: c.Batch, Concurrency: c.Concurrency, GiveUpAfter: c.GiveUpAfter, Progress: e.progress(!c.Quiet),
	}
	if err := p.AwaitStream(e.ctx, c.Create); err != nil {
		return err
	}
	if p.Auto && c.keyFlags == (keyFlags{}) {
		p.Key = nil
	} else if p.Auto && !c.Quiet {
		fmt.Fprintf(e.stderr, "stream %s has the record distribution AUTO, so lines with the same key do not keep their order\n", c.StreamName)
	}
	err = p.Run(e.ctx, e.stdin)
	if !c.Quiet {
		fmt.Fprintln(e.stderr, p.Summary())
	}
	return err
}

type keyFlags struct {
	PartitionKey string         `aliases:"key" placeholder:"KEY" xor:"key" help:"One key for all lines: they keep their order, in one shard."`
	KeyField     int            `placeholder:"N" xor:"key" help:"Use the Nth field of a line as the key, counted from 1."`
	KeySeparator string         `placeholder:"TEXT" help:"Separator between fields. If empty, any white space."`
	KeyRegexp    *regexp.Regexp `placeholder:"RE" xor:"key" help:"Use the match of this expression's first group as the key, or the whole match if it has no group."`
	KeyRandom    bool           `xor:"key" help:"Use a random key for each line: the most even spread, but no order."`
}

// maxPartitionKey is Kinesis's limit, in characters.
const maxPartitionKey = 256

// keyOf returns the partition key of a line. For a line without a key, it returns a hash of
// the line. If Kinesis would refuse the key, it returns a hash of the key, so that lines
// with equal keys stay together.
func (f *keyFlags) keyOf(line []byte) string {
	var key []byte
	switch {
	case f.PartitionKey != "":
		return f.PartitionKey
	case f.KeyRandom:
		return strconv.FormatUint(rand.Uint64(), 16)
	case f.KeyField > 0:
		key = field(line, f.KeySeparator, f.KeyField)
	case f.KeyRegexp != nil:
		if m := f.KeyRegexp.FindSubmatch(line); m != nil {
			key = m[min(1, len(m)-1)]
		}
	}
	switch {
	case len(key) == 0:
		return hashName(line)
	case !utf8.Valid(key) || utf8.RuneCount(key) > maxPartitionKey:
		return hashName(key)
	}
	return string(key)
}

// hashName returns a hash of b as 16 hexadecimal digits.
func hashName(b []byte) string {
	sum := md5.Sum(b)
	return hex.EncodeToString(sum[:8])
}

// field returns the nth field of the line, counted from 1, or nil if it has fewer.
func field(line []byte, separator string, n int) []byte {
	if separator == "" {
		fields := bytes.Fields(line)
		if n > len(fields) {
			return nil
		}
		return fields[n-1]
	}
	for ; n > 1; n-- {
		_, after, found := bytes.Cut(line, []byte(separator))
		if !found {
			return nil
		}
		line = after
	}
	before, _, _ := bytes.Cut(line, []byte(separator))
	return before
}
