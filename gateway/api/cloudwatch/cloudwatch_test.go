package cloudwatch

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/test/harness/pack"
)

// form returns a request with one datum. In members, "&." stands for that datum.
func form(members string) string {
	return strings.ReplaceAll("Action=PutMetricData&Namespace=app&.MetricName=M"+members, "&.", "&MetricData.member.1.")
}

// cborDatum has maps and an array of indefinite length, as the Java SDK sends them.
func cborDatum(value string) string {
	return "\xbf\x69Namespace\x63app\x6aMetricData\x9f\xbf\x6aMetricName\x61M\x69Timestamp\xc1\x01\x65Value" + value + "\xff\xff\xff"
}

var bodies = []struct {
	protocol
	body, want string
}{
	{query, form("&.Value=2&.Dimensions="), "{1 2 2 2}"},
	{query, form("&.StatisticValues.SampleCount=2.0&.StatisticValues.Sum=7&.StatisticValues.Minimum=3&.StatisticValues.Maximum=4"), "{2 7 3 4}"},
	{query, form("&.Values.member.2=5&.Values.member.1=1&.Counts.member.1=3&.Counts.member.2=2"), "{5 13 1 5}"},
	{json10, `{"Namespace":"app","MetricData":[{"MetricName":"M","Values":[1,2]}]}`, "{2 3 1 2}"},
	{rpcCBOR, cborDatum("\x07"), "{1 7 7 7}"},
	{rpcCBOR, cborDatum("\xf9\x7e\x00"), "NaN or out of range"},
	{rpcCBOR, cborDatum(""), "malformed"},
	{query, form("&.Value=Inf"), "NaN or out of range"},
	{query, form("&.StatisticValues.SampleCount=-1"), "NaN or out of range"},
	{query, form(""), "exactly one of"},
	{query, form("&.Values.member.2=1&.Counts.member.1=1"), "same size"},
	{query, form("&.Value=1&Namespace=%ff"), "UTF-8"},
	{query, form("&.Value=1&.MetricName=%ff"), "UTF-8"},
	{query, form("&.Value=1&.Unit=%ff"), "UTF-8"},
	{query, form("&.Value=1&.Dimensions.member.1.Name=%ff"), "UTF-8"},
	{query, form("&.Value=1&.Dimensions.member.1.Value=%ff"), "UTF-8"},
	{query, form("&MetricData.member.999999999.Value=1"), "from 1 to 1000"},
	{query, form("&.Value=1&Action=ListMetrics"), "expected PutMetricData"},
	{json10, `{"Namespace":"app"}`, "MetricData is required"},
	{json10, `{"MetricData":[` + strings.Repeat("{},", maxData) + `{}]}`, "at most 1000"},
	{json10, strings.Repeat(" ", maxBody+1), "larger than 1 MiB"},
}

func TestDecode(t *testing.T) {
	for _, b := range bodies {
		for compressed, body := range map[bool][]byte{false: []byte(b.body), true: pack.Gzip([]byte(b.body))} {
			in, failure := decode(b.protocol, compressed, body)
			got := fmt.Sprint(failure)
			if failure == nil {
				got = fmt.Sprint(in.MetricData[0].summarize())
			}
			if !strings.Contains(got, b.want) {
				t.Errorf("%.200q, compressed %v: got %s, want %s", b.body, compressed, got, b.want)
			}
		}
	}
}

func FuzzAcceptedDataCanBeScraped(f *testing.F) {
	for _, b := range bodies {
		f.Add(uint8(b.protocol), []byte(b.body[:min(len(b.body), 500)]))
	}
	f.Fuzz(func(t *testing.T, p uint8, body []byte) {
		in, failure := decode(protocol(p%3), false, body)
		if failure != nil {
			return
		}
		c, r := newCollector(func() time.Time { return time.Time{} }), prometheus.NewPedanticRegistry()
		r.MustRegister(c)
		c.add("", in, 0)
		if _, err := r.Gather(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSeriesAreSharedAndExpire(t *testing.T) {
	now := time.Unix(0, 0)
	c := newCollector(func() time.Time { return now })
	c.other = newPool(100)
	report := func(key, application, metric string, shards int) {
		for i := range shards {
			d := datum{MetricName: metric, Value: new(1.0), Dimensions: []dimension{{"ShardId", fmt.Sprint(i)}}}
			c.add(key, &input{Namespace: application, MetricData: []datum{d}}, 0)
		}
	}
	check := func(got, want map[string]int) {
		t.Helper()
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	for i := range 8 {
		report("greedy", fmt.Sprint(i), "M", 11)
	}
	report("modest", "app", "M", 5)
	report("modest", "app", strings.Repeat("M", maxLabelBytes), 1)
	report("greedy", "0", "MillisBehindLatest", 20)
	check(c.other.byKey, map[string]int{"greedy": 75, "modest": 5})
	check(c.other.dropped, map[string]int{"application": 7, "key": 6, "labels": 1})
	check(c.behind.byKey, map[string]int{"greedy": 20})

	now = now.Add(lifetime)
	report("greedy", "0", "M", 1)
	now = now.Add(sweepEvery)
	report("greedy", "new", "M", 2)
	check(c.other.byApplication, map[string]int{"0": 1, "new": 2})
	check(c.other.byKey, map[string]int{"greedy": 3})
	check(c.behind.byKey, nil)
}
