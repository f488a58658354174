package main

import "testing"

func TestCreateWithoutTheRightToDescribe(t *testing.T) {
	t.Parallel()
	const (
		arn     = "arn:aws:kinesis:us-east-1:000000000000:"
		source  = `200{"StreamDescriptionSummary":{"StreamName":"s","StreamStatus":"ACTIVE","StreamARN":"` + arn + `stream/s"}}`
		queue   = `200{"QueueDescription":{"QueueName":"made","QueueStatus":"CREATING","QueueARN":"made","QueueCreationTimestamp":1}}`
		channel = `200{"ChannelDescription":{"ChannelName":"made","ChannelStatus":"CREATING","ChannelARN":"made","ChannelCreationTimestamp":1,
			"ServiceExecutionRoleARN":"role"}}`
		denied = `403{"__type":"AccessDeniedException","message":"no"}`
	)
	for line, answers := range map[string][]string{
		"stream create made --auto":           {"200{}"},
		"mapping create f s":                  {source, `202{"UUID":"made","State":"Creating"}`},
		"queue create made s":                 {source, queue},
		"channel create made s --bucket lake": {source, channel},
	} {
		startScript(t, append(answers, denied)...).expect(t, line, exitOK, "made", "warning: .*AccessDenied")
		answers[len(answers)-1] = denied
		startScript(t, answers...).expect(t, line, exitFailure, "AccessDenied")
	}
	startScript(t, "200{}", denied).expect(t, "stream create made --retention 7d", exitFailure, "stream retention made 168h.*AccessDenied")
	startScript(t, "200{}", denied).expect(t, "queue create q s --create-stream", exitFailure, "created only stream s: AccessDenied")
}
