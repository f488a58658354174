package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

func (s *mirrorSite) expectRetention(name string, hours int32) {
	s.t.Helper()
	out, err := s.k.DescribeStreamSummary(s.t.Context(), &kinesis.DescribeStreamSummaryInput{StreamName: &name})
	must(s.t, err)
	if got := *out.StreamDescriptionSummary.RetentionPeriodHours; got != hours {
		s.t.Fatalf("AWS's operation describes %d hours, want %d", got, hours)
	}
}

func TestRetentionFromAnHourToAHundredYears(t *testing.T) {
	t.Parallel()
	source := startSite(t)
	source.run("stream create logs --shards 1 --retention 1h")
	source.expectRetention("logs", 1)
	source.put("logs", "first", 10)
	mirror := startMirrorSite(t, source.Endpoint())
	mirror.mirror("logs")
	mirror.expectRetention("logs", 1)
	mirror.fails("stream retention logs 2h", "mirror")

	must(t, lacks(source.run("stream retention logs 100y"), "for 100 years"))
	source.put("logs", "second", 10)
	mirror.awaitOutput("stream retention logs", "for 100 years")
	mirror.catchUp("logs")
	mirror.equals(source, "logs", time.Time{}, 20)
	source.restore(source.backUp())
	source.expectRetention("logs", 876_000)

	name := new("logs")
	_, err := source.k.DecreaseStreamRetentionPeriod(t.Context(), &kinesis.DecreaseStreamRetentionPeriodInput{StreamName: name, RetentionPeriodHours: new(int32(23))})
	must(t, lacks(fmt.Sprint(err), "Minimum allowed retention period is 24 hours"))
	_, err = source.k.DecreaseStreamRetentionPeriod(t.Context(), &kinesis.DecreaseStreamRetentionPeriodInput{StreamName: name, RetentionPeriodHours: new(int32(8761))})
	must(t, lacks(fmt.Sprint(err), "Maximum allowed retention period is 8760 hours"))

	source.fails("stream retention logs 70y", "older than 70 years", "add --yes")
	source.expectRetention("logs", 876_000)
	for _, period := range []string{"70y", "7d", "2h"} {
		source.run("stream retention logs --yes " + period)
	}
	source.expectRetention("logs", 2)
	source.awaitRecords("logs", 20)
}
